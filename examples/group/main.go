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
	"github.com/seglog/seglog/embedded"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	node, err := embedded.Open("data")
	if err != nil {
		return err
	}
	defer node.Close()

	orders, err := node.Dir().EnsurePartition("orders", 0)
	if err != nil {
		return err
	}
	if _, err := orders.Append([]seglog.Record{{Value: []byte("tea")}}, nil); err != nil {
		return err
	}

	c, err := node.NewConsumer("billing")
	if err != nil {
		return err
	}
	if err := c.Subscribe("orders"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for rec, err := range c.Records(ctx) {
		if errors.Is(err, context.DeadlineExceeded) {
			break // the second is over
		}
		if err != nil {
			return err
		}
		fmt.Printf("%s %d: %s\n", rec.Topic, rec.Offset, rec.Value)
	}
	return node.Close() // commits the consumer's position
}
