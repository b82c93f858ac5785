package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/remote"
)

const (
	// DefaultTimeout is how long a request may go without progress before it is cancelled.
	DefaultTimeout = 30 * time.Second

	firstBackoff = 10 * time.Millisecond
	maxBackoff   = 2 * time.Second
	// parallelTransfers is how many large objects are uploaded or downloaded at a time.
	parallelTransfers = 8
)

// client makes the requests to a store. It retries failed requests, and cancels stalled requests.
type client struct {
	store   remote.Store
	timeout time.Duration
	// patience is how long a failing request is retried. It is 0 for a local directory, whose errors
	// are unlikely to clear within seconds.
	patience time.Duration
	failed   func(error) // if not nil, is called with the error of each attempt that the store has failed

	requests, failures atomic.Int64
}

func newClient(store remote.Store, timeout time.Duration) *client {
	if timeout <= 0 {
		timeout = DefaultTimeout
	}
	c := &client{store: store, timeout: timeout, patience: timeout}
	if _, local := store.(*remote.Directory); local {
		c.patience = 0
	}
	return c
}

// localError is a failure that is not retried because it would recur, such as an error of a local file
// or a checksum mismatch.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

var errStalled = errors.New("the store does not answer")

// attempt makes one request. It must call alive whenever it transfers bytes, to reset the stall timer.
type attempt func(ctx context.Context, alive func()) error

// do retries a request with exponential backoff until the request succeeds, fails permanently, or has
// been failing for c.patience.
func (c *client) do(ctx context.Context, verb, key string, try attempt) error {
	var giveUp time.Time
	for pause := firstBackoff; ; pause = min(2*pause, maxBackoff) {
		if err := waiting.Err(ctx); err != nil {
			return err
		}
		err := c.once(ctx, try)
		var local localError
		switch {
		case err == nil, errors.Is(err, remote.ErrExists):
			return err
		case errors.As(err, &local):
			return local.error
		case ctx.Err() != nil:
			return waiting.Err(ctx)
		case errors.Is(err, remote.ErrNotFound):
			return &DamageError{key, remote.ErrNotFound}
		}
		c.failures.Add(1)
		err = fmt.Errorf("%s: %w", strings.TrimSpace(verb+" "+key), err)
		if c.failed != nil {
			c.failed(err)
		}
		if giveUp.IsZero() {
			giveUp = time.Now().Add(c.patience)
		}
		if c.patience == 0 || errors.Is(err, remote.ErrRefused) || time.Now().After(giveUp) {
			return err
		}
		if ended := waiting.Sleep(ctx, pause/2+rand.N(pause/2)); ended != nil {
			return fmt.Errorf("%w; before that: %v", ended, err)
		}
	}
}

func (c *client) once(ctx context.Context, try attempt) error {
	c.requests.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(c.timeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	err := try(ctx, func() { watchdog.Reset(c.timeout) })
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return fmt.Errorf("%w for %v", errStalled, c.timeout)
	}
	return err
}

// body wraps the data stream of one attempt, and calls alive on each read. An HTTP client may still
// read an upload's body after the request has returned, so the method end disconnects the body from the
// local files.
type body struct {
	mu    sync.Mutex
	from  io.Reader // nil once end has been called
	alive func()
	err   error // the last error of the underlying reader, other than io.EOF
}

func (b *body) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.from == nil {
		return 0, io.ErrClosedPipe
	}
	b.alive()
	n, err := b.from.Read(p)
	if err != nil && err != io.EOF {
		b.err = err
	}
	return n, err
}

func (b *body) end() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.from = nil
	return b.err
}

// send is one attempt to create an object.
func (c *client) send(ctx context.Context, alive func(), key string, from io.Reader, size int64) error {
	b := &body{from: from, alive: alive}
	err := c.store.Create(ctx, key, b, size)
	if local := b.end(); local != nil {
		return localError{local}
	}
	return err
}

func (c *client) createBytes(ctx context.Context, key string, data []byte) error {
	return c.do(ctx, "write", key, func(ctx context.Context, alive func()) error {
		return c.send(ctx, alive, key, bytes.NewReader(data), int64(len(data)))
	})
}

// read calls the function `use` with a range of an object. Each retry calls `use` again, from the start
// of the range.
func (c *client) read(ctx context.Context, key string, position, length int64, use func(io.Reader) error) error {
	return c.do(ctx, "read", key, func(ctx context.Context, alive func()) error {
		r, err := c.store.Read(ctx, key, position, length)
		if err != nil {
			return err
		}
		defer r.Close()
		return use(&body{from: r, alive: alive})
	})
}

func (c *client) readAll(ctx context.Context, key string, position, length int64) (data []byte, err error) {
	err = c.read(ctx, key, position, length, func(r io.Reader) (err error) {
		data, err = io.ReadAll(r)
		return err
	})
	return data, err
}

// list calls visit, in key order, for each object under prefix whose key is greater than the argument
// `after`. It stops when visit returns false.
func (c *client) list(ctx context.Context, prefix, after string, visit func(remote.Object) bool) error {
	for more := true; more; {
		var page []remote.Object
		err := c.do(ctx, "list", prefix, func(ctx context.Context, _ func()) (err error) {
			page, more, err = c.store.List(ctx, prefix, after)
			return err
		})
		if err != nil {
			return err
		}
		for _, o := range page {
			if o.Key <= after {
				return fmt.Errorf("%w: it does not list its objects in order", remote.ErrRefused)
			}
			if after = o.Key; !visit(o) {
				return nil
			}
		}
		more = more && len(page) > 0
	}
	return nil
}

func (c *client) delete(ctx context.Context, keys []string) error {
	for batch := range slices.Chunk(keys, remote.MaxDelete) {
		err := c.do(ctx, "delete", batch[0], func(ctx context.Context, _ func()) error { return c.store.Delete(ctx, batch...) })
		if err != nil {
			return err
		}
	}
	return nil
}

// probe returns an error if the store lets a second Create replace an object, because two writers could
// then both extend the chain.
func (c *client) probe(ctx context.Context, from int64) error {
	key := packKey(from) // named like a pack, so that the clean-up removes the object after a kill
	if err := c.createBytes(ctx, key, []byte("first")); err != nil && !errors.Is(err, remote.ErrExists) {
		return err
	}
	err := c.createBytes(ctx, key, []byte("second"))
	if err == nil {
		err = fmt.Errorf("%w: it ignores conditional writes (If-None-Match), so it cannot keep a second writer out", remote.ErrRefused)
	} else if errors.Is(err, remote.ErrExists) {
		err = nil
	}
	return errors.Join(err, c.delete(ctx, []string{key}))
}

// inParallel calls the function `do` for each i in [0, n), with at most `limit` calls at a time. The
// first error cancels the other calls.
func inParallel(ctx context.Context, limit, n int, do func(ctx context.Context, i int) error) error {
	ctx, stop := waiting.WithStop(ctx)
	defer stop(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(limit, n) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(ctx, i); err != nil {
					stop(err)
				}
			}
		})
	}
	wg.Wait()
	return waiting.Err(ctx)
}
