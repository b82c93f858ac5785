package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server"
)

func Example() {
	path, err := os.MkdirTemp("", "server")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(path)
	dir, err := seglog.OpenDir(path, seglog.DirOptions{})
	if err != nil {
		panic(err)
	}
	defer dir.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	err = serve(ctx, dir, "127.0.0.1:0")
	fmt.Println(errors.Is(err, server.ErrServerClosed))
	// Output: true
}

func serve(ctx context.Context, dir *seglog.Dir, addr string) error {
	srv, err := server.New(dir, server.Options{})
	if err != nil {
		return err
	}
	stop := func() { srv.Shutdown(context.Background()) }
	defer stop() // afterwards you can close dir
	context.AfterFunc(ctx, stop)

	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return srv.Serve(listener) // server.ErrServerClosed once ctx ends
}
