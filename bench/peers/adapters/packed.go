package adapters

import (
	"context"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"

	"github.com/seglog/seglog/bench/peers/work"
)

// This file has what stores offer to make a log of small records dense.

func openSeglogZstd(dir string, o work.Options) (work.Log, error) {
	return openSeglog(dir, o, seglog.Options{PackCompression: record.Zstd})
}

func (l *seglogLog) Pack() error {
	_, err := l.Log.Pack(context.Background(), &seglog.PackOptions{Active: true})
	return err
}

func (l *seglogLog) Lingering() work.Flusher { return seglogLingering{l} }

type seglogLingering struct{ *seglogLog }

func (l seglogLingering) Append(records []work.Record) (int64, error) {
	l.list = l.list[:0]
	for i := range records {
		r := &records[i]
		l.list = append(l.list, seglog.Record{Timestamp: r.Time, Key: r.Key, Value: r.Value})
	}
	_, err := l.AppendLater(l.list)
	return -1, err
}

func openPebbleZstd(dir string, o work.Options) (work.Log, error) {
	o.Codec = "zstd"
	return openPebble(dir, o)
}

// pebbleCodec sets the compression for work.Options.Codec. pebble has no lz4, so its default, Snappy, stays.
func pebbleCodec(codec string) func(*pebble.Options) {
	profile := map[string]*sstable.CompressionProfile{"none": sstable.NoCompression, "zstd": sstable.ZstdCompression}[codec]
	return func(p *pebble.Options) {
		if profile != nil {
			p.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.UniformDBCompressionSettings(profile) })
		}
	}
}

func (l *pebbleLog) Pack() error {
	return l.DB.Compact(context.Background(), offsetKey(0), offsetKey(math.MaxInt64), true)
}

func openBadgerZstd(dir string, o work.Options) (work.Log, error) {
	return badgerAsLog(badger.Open(badger.DefaultOptions(dir).WithLogger(nil).WithDetectConflicts(false).
		WithCompression(options.ZSTD).WithSyncWrites(o.Sync)))
}
