package backup

import (
	"bytes"
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// This file has the methods with which logtool reads a store directly, without a restore.

// List is like remote.Store.List, with retries.
func (r Reader) List(ctx context.Context, prefix, after string) (page []remote.Object, more bool, err error) {
	return r.c.listPage(ctx, prefix, after)
}

// HasHistory reports whether the store has an entry or a snapshot.
func (r Reader) HasHistory(ctx context.Context) (bool, error) {
	for _, prefix := range []string{snapshotsPrefix, entriesPrefix} {
		if page, _, err := r.List(ctx, prefix, ""); len(page) > 0 || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// ReadExtents downloads extents in parallel, checks them, and returns their concatenation. It first calls
// the function `request` for each range that it will read.
func (r Reader) ReadExtents(ctx context.Context, extents []Extent, request func(key string, position, length int64)) ([]byte, error) {
	all, size := make([]wanted, len(extents)), int64(0)
	for i, e := range extents {
		all[i], size = wanted{Extent: e, position: size}, size+e.Size
	}
	data, ranges := make([]byte, size), requests(all)
	span := func(xs []wanted) (string, int64, int64) {
		return xs[0].Object, xs[0].At, xs[len(xs)-1].At + xs[len(xs)-1].Size - xs[0].At
	}
	for _, xs := range ranges {
		request(span(xs))
	}
	return data, waiting.InParallel(ctx, parallelHeaders, len(ranges), func(ctx context.Context, i int) error {
		key, at, length := span(ranges[i])
		got, err := r.c.readAll(ctx, key, at, length)
		if err == nil && int64(len(got)) < length {
			err = &DamageError{key, fmt.Errorf("it ends before position %d", at+length)}
		}
		for _, x := range ranges[i] {
			if err == nil {
				err = x.copy(bytes.NewReader(got[x.At-at:]), data[x.position:x.position+x.Size])
			}
		}
		return err
	})
}
