package simstore

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// Bucket gives a store the speed of a cloud service: each request takes 50 ms, and each upload has 80 MB/s.
type Bucket struct {
	remote.Store
	// SlowEvery, if not 0, makes one PUT in that many take a second longer.
	SlowEvery int64

	Requests, Puts atomic.Int64
}

// Delay counts a request, and waits for as long as it takes.
func (b *Bucket) Delay(ctx context.Context, put bool, size int64) error {
	b.Requests.Add(1)
	d := 50*time.Millisecond + time.Duration(size)*time.Second/80e6
	if put {
		if n := b.Puts.Add(1); b.SlowEvery > 0 && n%b.SlowEvery == 0 {
			d += time.Second
		}
	}
	return waiting.Sleep(ctx, d)
}

// Create implements remote.Store.
func (b *Bucket) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	if err := b.Delay(ctx, true, size); err != nil {
		return err
	}
	return b.Store.Create(ctx, key, body, size)
}

// Read implements remote.Store.
func (b *Bucket) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	if err := b.Delay(ctx, false, 0); err != nil {
		return nil, err
	}
	return b.Store.Read(ctx, key, position, length)
}

// List implements remote.Store.
func (b *Bucket) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	if err := b.Delay(ctx, false, 0); err != nil {
		return nil, false, err
	}
	return b.Store.List(ctx, prefix, after)
}
