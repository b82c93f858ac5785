// Command first stores a record and reads the log from its start. Run it twice.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/seglog/seglog"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	orders, err := seglog.Open("orders-0", seglog.AppOptions())
	if err != nil {
		return err
	}
	defer orders.Close()

	at, err := orders.Append([]seglog.Record{{Key: []byte("order-774"), Value: []byte("created")}}, nil)
	if err != nil {
		return err // nothing was stored, unless the error matches seglog.ErrUnconfirmed
	}
	rec, err := orders.Get(at.BaseOffset)
	if err != nil {
		return err
	}
	fmt.Printf("stored %s at offset %d\n", rec.Key, rec.Offset)

	for rec, err := range orders.Records(context.Background(), seglog.FromStart, nil) {
		if err != nil {
			return err
		}
		fmt.Printf("%d %s=%s\n", rec.Offset, rec.Key, rec.Value)
	}
	return nil
}
