package erase_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// This file has readers that still hold a record which left the log before the erasure, so that nothing matches.

// lateReaders return the values that they read after their call of `meanwhile`. The victim's record is at offset 4.
// They may end with an error, which says that the log has changed.
var lateReaders = map[string]func(t *testing.T, l *seglog.Log, meanwhile func()) (values string, err error){
	"Get": func(t *testing.T, l *seglog.Log, meanwhile func()) (string, error) {
		r, err := l.Get(4)
		require.NoError(t, err)
		require.Contains(t, string(r.Value), secret)
		meanwhile()
		r, err = l.Get(4)
		return string(r.Value), err
	},
	"LatestByKey": func(t *testing.T, l *seglog.Log, meanwhile func()) (string, error) {
		_, found, err := l.LatestByKey(t.Context(), []byte(victim))
		require.NoError(t, err)
		require.True(t, found)
		meanwhile()
		r, _, err := l.LatestByKey(t.Context(), []byte(victim))
		return string(r.Value), err
	},
	"Read": func(t *testing.T, l *seglog.Log, meanwhile func()) (string, error) {
		_, err := l.Read(4, 1000, nil)
		require.NoError(t, err)
		meanwhile()
		res, err := l.Read(4, 1000, nil)
		return string(res.Batches), err
	},
	"Records": func(t *testing.T, l *seglog.Log, meanwhile func()) (values string, _ error) {
		for r, err := range l.Records(t.Context(), 0, nil) {
			if err != nil {
				return values, err
			}
			if values += string(r.Value); r.Offset == 3 {
				meanwhile()
			}
		}
		return values, nil
	},
	"Batches": func(t *testing.T, l *seglog.Log, meanwhile func()) (values string, _ error) {
		for b, err := range l.Batches(t.Context(), 0, nil) {
			if err != nil {
				return values, err
			}
			if values += string(b.Bytes()); b.BaseOffset() == 0 {
				meanwhile()
			}
		}
		return values, nil
	},
	"RecordsBackward": func(t *testing.T, l *seglog.Log, meanwhile func()) (values string, _ error) {
		for r, err := range l.RecordsBackward(t.Context(), 0, nil) {
			if err != nil {
				return values, err
			}
			if values += string(r.Value); r.Offset == 5 {
				meanwhile()
			}
		}
		return values, nil
	},
	"Cursor": func(t *testing.T, l *seglog.Log, meanwhile func()) (values string, _ error) {
		c := l.Cursor(nil)
		defer c.Close()
		for c.Next(t.Context()) {
			if values += string(c.Record().Value); c.Record().Offset == 3 {
				meanwhile()
			}
		}
		return values, c.Err()
	},
}

// removals take the victim's record at offset 4 out of a log of 60 records.
var removals = map[string]func(t *testing.T, l *seglog.Log){
	"compaction": func(t *testing.T, l *seglog.Log) {
		testkit.Put(t, l, victim, "")
		for range 2 {
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true, Full: true, DeleteRetention: -1})
			testkit.Pass(time.Second)
		}
	},
	"retention": func(t *testing.T, l *seglog.Log) {
		_, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Greater(t, l.Offsets().Start, int64(4))
	},
	"DeleteBefore": func(t *testing.T, l *seglog.Log) { testkit.DeleteBefore(t, l, 30) },
	"packing and DeleteBefore": func(t *testing.T, l *seglog.Log) {
		_, err := l.Pack(t.Context(), nil)
		require.NoError(t, err)
		testkit.DeleteBefore(t, l, 60)
	},
	"truncation":      func(t *testing.T, l *seglog.Log) { require.NoError(t, l.TruncateTo(4)) },
	"full truncation": func(t *testing.T, l *seglog.Log) { require.NoError(t, l.TruncateFullyAndStartAt(0)) },
}

func requireNoLateRead(t *testing.T, reader string, l, w *seglog.Log, remove func(*testing.T, *seglog.Log)) {
	t.Helper()
	erased := false
	values, err := lateReaders[reader](t, l, func() {
		if !erased {
			remove(t, w)
			require.Zero(t, erase(t, w, byKey(victim)).Records)
		}
		erased = true
	})
	require.True(t, erased)
	require.NotContains(t, values, secret)
	if err != nil && !errors.Is(err, seglog.ErrOffsetOutOfRange) && !errors.Is(err, seglog.ErrNoRecord) && !errors.Is(err, seglog.ErrTruncated) &&
		!errors.Is(err, seglog.ErrTombstoneExpired) {
		require.NoError(t, err)
	}
}

func TestNoReaderReturnsARecordThatLeftTheLogBeforeTheErasure(t *testing.T) {
	t.Parallel()
	for removal, remove := range removals {
		for reader := range lateReaders {
			for _, size := range []int{1, 3} {
				for _, readOnly := range []bool{false, true} {
					t.Run(fmt.Sprintf("%s/%s/batches of %d/read-only %v", removal, reader, size, readOnly), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) {
							opts := small
							opts.FS, opts.RetentionBytes, opts.KeyIndex = logtest.NewDisk(logtest.DiskOptions{}).FS(), 1500, size == 3
							if removal == "compaction" {
								opts.CleanupPolicy = seglog.CleanupCompact
							}
							w := testkit.OpenLog(t, "log", opts)
							fill(t, w, 60/size, size, 4)
							l := w
							if readOnly {
								l = testkit.OpenLog(t, "log", seglog.Options{FS: opts.FS, ReadOnly: true, KeyIndex: opts.KeyIndex})
							}
							requireNoLateRead(t, reader, l, w, remove)
						})
					})
				}
			}
		}
	}
}

func TestNoReaderReturnsAnOffloadedRecordThatWasDeletedBeforeTheErasure(t *testing.T) {
	t.Parallel()
	for reader := range lateReaders {
		for _, size := range []int{1, 3} {
			for _, readOnly := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/batches of %d/read-only %v", reader, size, readOnly), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						opts := shipping(logtest.NewDisk(logtest.DiskOptions{}), simstore.New().Client())
						opts.Tiered, opts.LocalRetentionBytes = true, 1
						w := testkit.OpenLog(t, "log", opts)
						fill(t, w, 60/size, size, 4)
						require.NoError(t, w.Offload(t.Context()))
						require.Greater(t, w.Tiers().LocalStart, int64(30))
						l := w
						if opts.ReadOnly = readOnly; readOnly {
							l = testkit.OpenLog(t, "log", opts)
						}
						requireNoLateRead(t, reader, l, w, removals["DeleteBefore"])
					})
				})
			}
		}
	}
}
