// Command tiered keeps a log in a remote store, with only its newest segments on the disk. Run it with
// the argument "init", remove the directory "data" as if the disk were lost, and run it without an argument.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/remote"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	store, err := remote.NewDirectory("bucket", nil) // or s3.Open(ctx, "s3://bucket/prefix")
	if err != nil {
		return err
	}
	if slices.Contains(os.Args[1:], "init") { // only for the first run
		if err := seglog.InitStore(ctx, store); err != nil {
			return err
		}
	}
	// If the directory is missing or empty, TakeOver fences the store's last writer and restores it.
	restored, err := seglog.TakeOver(ctx, store, "data", seglog.RestoreFromOptions{})
	if err != nil {
		return err
	}
	if restored != nil {
		fmt.Println("restored from the store")
	}

	node, err := embedded.Open("data", func(o *embedded.Options) {
		o.Dir.Remote = seglog.RemoteOptions{Store: store} // ships once a second
		o.Dir.Log.Tiered = true
		o.Dir.Log.SegmentBytes = 1 << 20
		o.Dir.Log.LocalRetentionBytes = 2 << 20
	})
	if err != nil {
		return err
	}
	defer node.Close()

	events, err := node.Dir().EnsurePartition("events", 0)
	if err != nil {
		return err
	}
	for range 100 {
		if _, err := events.Append([]seglog.Record{{Value: make([]byte, 100_000)}}, nil); err != nil {
			return err
		}
	}
	if err := events.Offload(ctx); err != nil { // or leave that to the background
		return err
	}

	first, err := events.Get(0) // this record is now only in the store
	if err != nil {
		return err
	}
	fmt.Printf("%d records; the first has %d bytes, and is on the disk: %t\n",
		events.Offsets().End, len(first.Value), events.Tiers().LocalStart == 0)
	return node.Close() // ships the last records
}
