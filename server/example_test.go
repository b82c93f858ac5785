package server_test

import (
	"context"
	"fmt"
	"net"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server"
)

func Example() {
	dir, err := seglog.OpenDir("data", seglog.DirOptions{})
	if err != nil {
		panic(err)
	}
	defer dir.Close()
	fmt.Println(serve(context.Background(), dir, "127.0.0.1:9092"))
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
