package remote_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

func appendOne(ctx context.Context, path string, store remote.Store) error {
	// This restores the directory if it is empty, and otherwise does nothing.
	if _, err := seglog.TakeOver(ctx, store, path, seglog.RestoreFromOptions{}); err != nil {
		return err
	}
	opts := seglog.AppDirOptions()
	opts.Remote = seglog.RemoteOptions{Store: store, Sync: true}
	dir, err := seglog.OpenDir(path, opts)
	if err != nil {
		return err
	}
	orders, err := dir.EnsurePartition("orders", 0)
	if err == nil {
		var at seglog.AppendResult
		at, err = orders.Append([]seglog.Record{{Value: []byte("created")}}, nil)
		fmt.Println("offset", at.BaseOffset)
	}
	return errors.Join(err, dir.Close())
}

func Example_lostDisk() {
	home, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(home)
	path := filepath.Join(home, "data")
	store, err := remote.NewDirectory(filepath.Join(home, "backup"), nil) // or s3.Open(ctx, "s3://bucket/prefix")
	if err != nil {
		panic(err)
	}
	if err := seglog.InitStore(context.Background(), store); err != nil { // once, when you set the store up
		panic(err)
	}
	for range 2 {
		if err := errors.Join(appendOne(context.Background(), path, store), os.RemoveAll(path)); err != nil {
			panic(err)
		}
	}
	// Output:
	// offset 0
	// offset 1
}

func writeInTurn(ctx context.Context, path string, store remote.Store) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	opts := seglog.AppDirOptions()
	opts.Remote = seglog.RemoteOptions{Store: store, Sync: true}
	opts.Events.ShippingEnded = func(error) { stop() } // replaced: close the Dir, and call OpenStandby again
	dir, err := seglog.OpenStandby(ctx, path, opts, seglog.StandbyOptions{})
	if err != nil {
		return err
	}
	orders, err := dir.EnsurePartition("orders", 0)
	if err == nil {
		var at seglog.AppendResult
		at, err = orders.Append([]seglog.Record{{Value: []byte("created")}}, nil)
		fmt.Println("offset", at.BaseOffset)
	}
	return errors.Join(err, dir.Close())
}

func Example_standby() {
	home, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(home)
	store, err := remote.NewDirectory(filepath.Join(home, "store"), nil)
	if err != nil {
		panic(err)
	}
	if err := seglog.InitStore(context.Background(), store); err != nil { // once, when you set the store up
		panic(err)
	}
	for _, machine := range []string{"a", "b", "a"} {
		if err := writeInTurn(context.Background(), filepath.Join(home, machine), store); err != nil {
			panic(err)
		}
	}
	// Output:
	// offset 0
	// offset 1
	// offset 2
}
