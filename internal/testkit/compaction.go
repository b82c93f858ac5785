package testkit

import (
	"fmt"

	"github.com/seglog/seglog"
	"github.com/stretchr/testify/require"
)

// Compacted are options of a compacted log.
var Compacted = seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, CleanupPolicy: seglog.CleanupCompact}

// KV returns a record for a compacted log. An empty value gives a tombstone.
func KV(key, value string) seglog.Record {
	r := seglog.Record{Timestamp: 1000, Key: []byte(key)}
	if value != "" {
		r.Value = []byte(value)
	}
	return r
}

func Put(t TB, l *seglog.Log, key, value string) {
	t.Helper()
	_, err := l.Append([]seglog.Record{KV(key, value)}, nil)
	require.NoError(t, err)
}

func Compact(t TB, l *seglog.Log, opts *seglog.CompactOptions) seglog.CompactResult {
	t.Helper()
	res, err := l.Compact(t.Context(), opts)
	require.NoError(t, err)
	return res
}

// Contents returns all records of l, each formatted as "offset key=value".
func Contents(t TB, l *seglog.Log) []string {
	t.Helper()
	all := []string{}
	for _, r := range ReadAll(t, l, l.Offsets().Start) {
		value := string(r.Value)
		if r.Value == nil {
			value = "null"
		}
		all = append(all, fmt.Sprintf("%d %s=%s", r.Offset, r.Key, value))
	}
	return all
}
