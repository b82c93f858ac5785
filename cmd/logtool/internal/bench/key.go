package bench

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/seglog/seglog"
)

// ByKey is the name of the workload that looks up keys. It writes to the scratch directory.
const ByKey = "key-latest"

// keyCopyBytes is how much of the log that workload copies.
const keyCopyBytes = 256 << 20

// byKey looks up keys in a copy of the log, because only a writer can add a key index.
func byKey(ctx context.Context, b *bench, r *Result) (err error) {
	dir, err := os.MkdirTemp(b.opts.Scratch, "logtool-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if _, err := copyLog(ctx, b.log, dir, keyCopyBytes); err != nil {
		return err
	}
	l, err := seglog.Open(dir, seglog.Options{KeyIndex: true, RetentionTime: seglog.KeepForever, MaxDecompressedBytes: b.opts.Open.MaxDecompressedBytes})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	keys, err := b.sampleKeys(ctx, l)
	if err != nil {
		return err
	}
	for _, k := range keys { // builds the index, and warms the caches
		if _, _, err := k.lookUp(ctx, l); err != nil {
			return err
		}
	}
	return b.measure(ctx, r, 0, func(worker int) op {
		random := b.rand(worker)
		return func() (int64, int64, error) { return keys[random.IntN(len(keys))].lookUp(ctx, l) }
	})
}

// keyTarget is a key to look up, with the offset of its last committed record.
type keyTarget struct {
	key  []byte
	last int64
}

func (k *keyTarget) lookUp(ctx context.Context, l *seglog.Log) (records, bytes int64, err error) {
	rec, found, err := l.LatestByKey(ctx, k.key)
	if err == nil && (!found || rec.Offset != k.last) {
		err = fmt.Errorf("%w: found %v, offset %d for the key %.64q, want offset %d", ErrWrong, found, rec.Offset, k.key, k.last)
	}
	return 1, int64(size(&rec)), err
}

// sampleKeys reads the log, and returns a reservoir sample of the keys of its committed records.
func (b *bench) sampleKeys(ctx context.Context, l *seglog.Log) (sample []*keyTarget, _ error) {
	random, seen := b.rand(-1), int64(0)
	sampled := map[string]*keyTarget{}
	for r, err := range l.Records(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		if err != nil {
			return nil, err
		}
		if r.Key == nil {
			continue
		}
		if k := sampled[string(r.Key)]; k != nil {
			k.last = r.Offset
			continue
		}
		seen++
		i := random.Int64N(seen)
		switch {
		case len(sample) < b.opts.Sample:
			i, sample = int64(len(sample)), append(sample, nil)
		case i < int64(len(sample)):
			delete(sampled, string(sample[i].key))
		default:
			continue
		}
		key := string(r.Key)
		sample[i] = &keyTarget{[]byte(key), r.Offset}
		sampled[key] = sample[i]
	}
	if sample == nil {
		return nil, notPossible("no committed record has a key")
	}
	return sample, nil
}
