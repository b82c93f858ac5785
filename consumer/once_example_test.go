package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/txn"
)

func ExampleExactlyOnce() {
	path, err := os.MkdirTemp("", "once")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(path)
	node, err := embedded.Open(path)
	if err != nil {
		panic(err)
	}
	defer node.Close()
	words, err := node.Dir().CreatePartition("words", 0, nil)
	if err != nil {
		panic(err)
	}
	loud, err := node.Dir().CreatePartition("loud-words", 0, nil)
	if err != nil {
		panic(err)
	}
	_, err = words.Append([]seglog.Record{{Value: []byte("hello")}}, nil)
	if err != nil {
		panic(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- shout(ctx, node.Transactions()) }()
	for r, err := range loud.Records(ctx, 0, &seglog.IterOptions{Follow: true, Isolation: seglog.ReadCommitted}) {
		if err != nil {
			panic(err)
		}
		fmt.Println(string(r.Value))
		break
	}
	stop()
	fmt.Println(errors.Is(<-stopped, context.Canceled))
	// Output:
	// HELLO
	// true
}

func shout(ctx context.Context, coordinator *txn.Coordinator) error {
	processor := consumer.Processor{ID: "shout-1", Group: "shout", Topics: []string{"words"}}
	err := consumer.ExactlyOnce(ctx, coordinator, processor,
		func(ctx context.Context, in []consumer.Record, out *consumer.Output) error {
			for _, r := range in {
				out.Append("loud-words", r.Partition, seglog.Record{Key: r.Key, Value: bytes.ToUpper(r.Value)})
			}
			return nil
		})
	return err
}
