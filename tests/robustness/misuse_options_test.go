package robustness_test

import (
	"errors"
	"io"
	"iter"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/timeindex"
	"github.com/seglog/seglog/txn"
)

// The tests in misuse_*_test.go call the public packages as a newcomer might: with zero options, with values out of
// range, and with nil.

// checkOptions requires that call accepts the zero options, and refuses a negative value in each numeric
// field. `allowed` names the fields for which such a value has a meaning, and the structs that have their own check.
func checkOptions[T any](t *testing.T, allowed string, call func(T) error) {
	t.Helper()
	var opts T
	assert.NoError(t, call(opts), "%T", opts)
	var try func(path string, v reflect.Value)
	try = func(path string, v reflect.Value) {
		for i := range v.NumField() {
			name, field := v.Type().Field(i).Name, v.Field(i)
			switch {
			case !field.CanSet() || slices.Contains(strings.Fields(allowed), name):
			case field.Kind() == reflect.Struct:
				try(path+name+".", field)
			case field.CanInt() || field.CanFloat():
				field.Set(reflect.ValueOf(-7).Convert(field.Type()))
				if call(opts) == nil {
					t.Errorf("%T accepts a negative %s", opts, path+name)
				}
				field.SetZero()
			}
		}
	}
	try("", reflect.ValueOf(&opts).Elem())
}

func errorOf[T any](_ T, err error) error { return err }

func closed[T io.Closer](opened T, err error) error {
	if err != nil {
		return err
	}
	return opened.Close()
}

func drained[T any](items iter.Seq2[T, error]) (all error) {
	for _, err := range items {
		all = errors.Join(all, err)
	}
	return all
}

func smallLog(t *testing.T) *seglog.Log {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "users-0"), testkit.Compacted)
	testkit.AppendEach(t, l, testkit.KV("a", "1"), testkit.KV("a", "2"))
	return l
}

func newDir(t *testing.T) *seglog.Dir { return testkit.OpenDir(t, t.TempDir(), testkit.Manual) }

func newStore(t *testing.T, d *seglog.Dir) *offsetslog.Store {
	s, err := offsetslog.Open(d, offsetslog.Options{Partitions: 1})
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func TestOptionsOfALog(t *testing.T) {
	l, ctx := smallLog(t), t.Context()
	checkOptions(t, "RetentionTime LocalRetentionTime TimestampBeforeMax TimestampAfterMax FileDeleteDelay "+
		"MinCleanableDirtyRatio DeleteRetention LookupBytes AheadBytes Remote",
		func(o seglog.Options) error { return closed(seglog.Open(t.TempDir(), o)) })
	checkOptions(t, "Log LookupBytes ReserveBytes ScrubInterval Remote", func(o seglog.DirOptions) error {
		return closed(seglog.OpenDir(t.TempDir(), o))
	})
	checkOptions(t, "", func(o seglog.RemoteOptions) error {
		o.Store = simstore.New().Client()
		return closed(seglog.Open(filepath.Join(t.TempDir(), "users-0"), seglog.Options{Remote: o}))
	})
	checkOptions(t, "CoordinatorEpoch MaxProducers", func(o seglog.AppendOptions) error {
		return errorOf(l.Append([]seglog.Record{testkit.KV("a", "3")}, &o))
	})
	checkOptions(t, "SectionBytes", func(o seglog.ReadOptions) error { return errorOf(l.Read(0, 100, &o)) })
	checkOptions(t, "", func(o seglog.IterOptions) error { return drained(l.Records(ctx, 0, &o)) })
	checkOptions(t, "From", func(o seglog.KeyOptions) error { return drained(l.RecordsByKey(ctx, []byte("a"), &o)) })
	checkOptions(t, "MinLag DeleteRetention", func(o seglog.CompactOptions) error { return errorOf(l.Compact(ctx, &o)) })
	checkOptions(t, "", func(o seglog.PackOptions) error { return errorOf(l.Pack(ctx, &o)) })
	checkOptions(t, "", func(o seglog.CleanerOptions) error { return errorOf(seglog.NewCleaner(o)) })
}

func TestOptionsOfTheTools(t *testing.T) {
	l, ctx := smallLog(t), t.Context()
	require.NoError(t, l.Close())
	target := func() string { return filepath.Join(t.TempDir(), "users-0") }
	var store remote.Store = simstore.New().Client()
	checkOptions(t, "", func(o seglog.VerifyOptions) error { return errorOf(seglog.Verify(ctx, l.Dir(), o)) })
	checkOptions(t, "", func(o seglog.RepairOptions) error { return errorOf(seglog.Repair(ctx, l.Dir(), o)) })
	checkOptions(t, "", func(o seglog.ReindexOptions) error { return errorOf(seglog.Reindex(ctx, l.Dir(), o)) })
	checkOptions(t, "", func(o seglog.RecoverOptions) error {
		return errorOf(seglog.Recover(ctx, l.Dir(), target(), o))
	})
	checkOptions(t, "", func(o seglog.BackupOptions) error {
		return errorOf(seglog.BackupTo(ctx, filepath.Dir(l.Dir()), store, o))
	})
	checkOptions(t, "", func(o seglog.VerifyBackupOptions) error { return errorOf(seglog.VerifyBackup(ctx, store, o)) })
	checkOptions(t, "", func(o seglog.RestoreFromOptions) error {
		return errorOf(seglog.RestoreFrom(ctx, store, t.TempDir(), o))
	})
	for _, o := range []seglog.RestoreFromOptions{{DryRun: true}, {At: time.Now()}, {Topics: []string{"users"}}} {
		assert.ErrorIs(t, errorOf(seglog.TakeOver(ctx, store, t.TempDir(), o)), seglog.ErrOption)
	}
}

func TestOptionsOfTheFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	checkOptions(t, "", func(o segment.FileOptions) error { return closed(segment.CreateFile(t.TempDir(), 0, &o)) })
	checkOptions(t, "CopyBelow", func(o index.Options) error { return closed(index.Create(path, 0, o)) })
	checkOptions(t, "CopyBelow", func(o timeindex.Options) error { return closed(timeindex.Create(path, 0, o)) })
	checkOptions(t, "", func(o compaction.Options) error { return errorOf(compaction.New(o)) })
	checkOptions(t, "LeaderEpoch LogAppendTime DeleteHorizon", func(o record.BuilderOptions) error {
		b := record.NewBuilder(o)
		return errors.Join(b.Append(record.Record{}), errorOf(b.Build()))
	})
}

func TestOptionsOfTheServices(t *testing.T) {
	checkOptions(t, "Retention RetentionCheckInterval InitialRebalanceDelay", func(o offsetslog.Options) error {
		return closed(offsetslog.Open(newDir(t), o))
	})
	d := newDir(t)
	store := newStore(t, d)
	checkOptions(t, "IDExpiration MaxIDs CheckInterval AlarmAfter", func(o txn.Options) error {
		return closed(txn.Open(d, store, o))
	})
	checkOptions(t, "", func(o consumer.Options) error { return closed(consumer.New(d, o)) })
	checkOptions(t, "", func(o consumer.DedupOptions) error {
		o.ID = consumer.KeyID
		return errorOf(consumer.OpenDedup(testkit.OpenLog(t, t.TempDir(), testkit.Compacted), o))
	})
	serve := func(o server.Options) error {
		s, err := server.New(newDir(t), o)
		if err != nil {
			return err
		}
		return s.Shutdown(t.Context())
	}
	checkOptions(t, "Sync Lookback PruneInterval", func(o share.Options) error {
		return serve(server.Options{Shares: o})
	})
	checkOptions(t, "Groups Transactions Shares", serve)
}
