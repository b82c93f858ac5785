package tiered_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

func writeAndOffload(path string, store remote.Store) (err error) {
	opts := seglog.AppOptions()
	opts.Remote = seglog.RemoteOptions{Store: store} // from remote.NewDirectory or s3.Open
	opts.Tiered, opts.LocalRetentionBytes = true, 32<<20
	events, err := seglog.Open(path, opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, events.Close()) }()

	value := make([]byte, 1_000_000)
	for range 50 {
		if _, err := events.Append([]seglog.Record{{Value: value}}, nil); err != nil {
			return err
		}
	}
	if err := events.Offload(context.Background()); err != nil {
		return err
	}
	first, err := events.Get(0)
	fmt.Println(events.Tiers().LocalStart, len(first.Value), events.RemoteStats().Reads.Requests)
	return err
}

func Example() {
	root, err := os.MkdirTemp("", "tiered")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(root)
	store, err := remote.NewDirectory(filepath.Join(root, "store"), nil)
	if err == nil {
		err = writeAndOffload(filepath.Join(root, "events-0"), store)
	}
	fmt.Println(err)
	// Output:
	// 16 1000000 2
	// <nil>
}
