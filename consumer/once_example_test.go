package consumer_test

import (
	"bytes"
	"context"
	"log"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/txn"
)

func ExampleExactlyOnce() {
	var coordinator *txn.Coordinator // from txn.Open
	ctx := context.Background()

	processor := consumer.Processor{ID: "shout-1", Group: "shout", Topics: []string{"words"}}
	err := consumer.ExactlyOnce(ctx, coordinator, processor,
		func(ctx context.Context, in []consumer.Record, out *consumer.Output) error {
			for _, r := range in {
				out.Append("loud-words", r.Partition, seglog.Record{Key: r.Key, Value: bytes.ToUpper(r.Value)})
			}
			return nil
		})
	log.Print(err)
}
