package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
)

const remotePrefix = "remote-"

var remotes = []workload{
	{Workload{remotePrefix + "get-cold", "an offloaded record by offset, with an empty cache"}, inStore(getRemote, false)},
	{Workload{remotePrefix + "get-index", "the same, with the segment's indexes in the cache"}, inStore(getRemote, true)},
	{Workload{remotePrefix + "time-cold", "an offloaded record by time, with an empty cache"}, inStore(findRemote, false)},
	{Workload{remotePrefix + "time-index", "the same, with the segment's indexes in the cache"}, inStore(findRemote, true)},
}

// IsRemote reports whether a workload reads offloaded segments.
func IsRemote(name string) bool { return strings.HasPrefix(name, remotePrefix) }

// Traffic describes the requests of a remote workload. It returns "" for any other workload.
func (r *Result) Traffic() string {
	if !IsRemote(r.Name) || r.Ops == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f requests and %.1f KiB per lookup, in %d lookups", float64(r.Requests)/float64(r.Ops), float64(r.Downloaded)/float64(r.Ops)/1024, r.Ops)
}

func getRemote(l *seglog.Log, t *target) error {
	_, err := t.get(l, nil)
	return err
}

func findRemote(l *seglog.Log, t *target) error {
	if t.timestamp < 0 {
		return notPossible("a sampled record has no timestamp")
	}
	return t.find(l)
}

// indexesOnly is a store that can refuse to read records, so that a look-up caches only the indexes.
type indexesOnly struct {
	remote.Store
	on atomic.Bool
}

func (s *indexesOnly) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	if s.on.Load() && strings.HasSuffix(key, tier.LogSuffix) {
		return nil, remote.ErrRefused
	}
	return s.Store.Read(ctx, key, position, length)
}

// inStore measures one look-up at a time, each in a newly opened log. Only the look-up is timed.
func inStore(lookUp func(*seglog.Log, *target) error, indexed bool) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) error {
		switch {
		case b.log.Tiers().OffloadedSegments == 0:
			return notPossible("the log has no offloaded segments")
		case b.opts.Reopen == nil:
			return notPossible("it needs the store; pass --remote")
		}
		r.Latency = newHistogram()
		for began := time.Now(); r.Ops == 0 || time.Since(began) < b.opts.Time; r.Ops++ {
			t, err := b.offloaded(ctx, int(r.Ops)%b.opts.Sample)
			if err == nil {
				err = b.measureOne(r, t, lookUp, indexed)
			}
			if err := errors.Join(err, context.Cause(ctx)); err != nil {
				return err
			}
		}
		return nil
	}
}

func (b *bench) measureOne(r *Result, t *target, lookUp func(*seglog.Log, *target) error, indexed bool) error {
	opts := *b.opts.Reopen
	store := &indexesOnly{Store: opts.Remote.Store}
	opts.Remote.Store = store
	l, err := seglog.Open(b.log.Dir(), opts)
	if err != nil {
		return err
	}
	defer l.Close()
	if store.on.Store(indexed); indexed {
		if err := lookUp(l, t); err != nil && !errors.Is(err, remote.ErrRefused) {
			return err
		}
		store.on.Store(false)
	}
	before, began := l.RemoteStats().Reads, time.Now()
	err = lookUp(l, t)
	took, after := time.Since(began), l.RemoteStats().Reads
	r.Latency.RecordValue(int64(min(took, time.Hour)))
	r.Elapsed, r.Records, r.Bytes = r.Elapsed+took, r.Records+1, r.Bytes+int64(t.size)
	r.Requests, r.Downloaded = r.Requests+after.Requests-before.Requests, r.Downloaded+after.Bytes-before.Bytes
	return err
}

// offloaded returns target i among the offloaded records. It draws a target when it is first needed,
// because that costs requests.
func (b *bench) offloaded(ctx context.Context, i int) (*target, error) {
	start, local, random := b.log.Offsets().Start, b.log.Tiers().LocalStart, b.rand(-2-i)
	for from := start + random.Int64N(local-start); i == len(b.remote); from = start + (from-start)/2 {
		t, found, err := firstFrom(ctx, b.log, from, local)
		switch {
		case err != nil:
			return nil, fmt.Errorf("sample offset %d: %w", from, err)
		case found:
			b.remote = append(b.remote, t)
		case from == start:
			return nil, notPossible("the offloaded segments have no records")
		}
	}
	return &b.remote[i], nil
}
