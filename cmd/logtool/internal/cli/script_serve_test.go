package cli

import (
	"context"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// banner signals the first output of a server.
type banner struct {
	sync.Once
	seen chan struct{}
}

func (b *banner) Write(p []byte) (int, error) {
	b.Do(func() { close(b.seen) })
	return len(p), nil
}

// serve DIR [FLAG]...: runs "logtool serve" on a directory until the script ends.
func scriptServe(ts *testscript.TestScript, _ bool, args []string) {
	dir := ts.MkAbs(arguments(ts, "serve DIR [FLAG]...", args, 1, 9)[0])
	ctx, stop := context.WithCancel(context.Background())
	out, log, status := &banner{seen: make(chan struct{})}, &served{}, make(chan int, 1)
	env := app.System()
	env.Stdout, env.Stderr = out, log
	awaitForks()
	go func() {
		status <- Run(ctx, env, append([]string{"serve", dir, "--listen", "127.0.0.1:0"}, args[1:]...))
	}()
	select {
	case <-out.seen:
	case n := <-status:
		stop()
		ts.Fatalf("serve exited with %d: %s", n, log.text())
	}
	ts.Defer(func() {
		if stop(); <-status != 0 {
			ts.Fatalf("serve did not stop cleanly: %s", log.text())
		}
	})
}
