// Command group appends an order, and prints the orders that its consumer group has not
// seen yet. Run it twice: the second run goes on where the first has stopped.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/offsetslog"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	dir, err := seglog.OpenDir("data", seglog.AppDirOptions())
	if err != nil {
		return err
	}
	defer dir.Close()
	groups, err := offsetslog.Open(dir, offsetslog.AppOptions())
	if err != nil {
		return err
	}
	defer groups.Close()

	orders, err := dir.EnsurePartition("orders", 0)
	if err != nil {
		return err
	}
	if _, err := orders.Append([]seglog.Record{{Value: []byte("tea")}}, nil); err != nil {
		return err
	}

	c, err := consumer.New(dir, consumer.AppOptions("billing", groups))
	if err != nil {
		return err
	}
	defer c.Close() // before the store of its group
	if err := c.Subscribe("orders"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for rec, err := range c.Records(ctx) {
		if errors.Is(err, context.DeadlineExceeded) {
			break // nothing new for a second
		}
		if err != nil {
			return err
		}
		fmt.Printf("%s %d: %s\n", rec.Topic, rec.Offset, rec.Value)
	}
	return c.Close() // commits
}
