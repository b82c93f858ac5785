package embedding_test

import (
	"context"
	"errors"
	"iter"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func firstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

func errorOf[T any](_ T, err error) error { return err }

// loadingStore fails every commit with a retriable error.
type loadingStore struct{ *offsetslog.Store }

func (loadingStore) Commit(context.Context, offsetslog.CommitRequest) error {
	return offsetslog.ErrLoading
}

// callsWithContext returns calls that cannot succeed with a context that has ended.
func callsWithContext(t *testing.T) map[string]func(context.Context) error {
	live, records := t.Context(), []seglog.Record{{Key: []byte("k"), Value: []byte("v")}}
	opts := txn.Configure(seglog.AppDirOptions())
	opts.ManualMaintenance, opts.Log.CleanupPolicy = true, seglog.CleanupCompact
	dir, err := seglog.OpenDir(t.TempDir(), opts)
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	log, err := dir.CreatePartition("t", 0, nil)
	require.NoError(t, err)
	closed, err := seglog.Open(filepath.Join(t.TempDir(), "t-0"), seglog.Options{})
	require.NoError(t, err)
	for _, l := range []*seglog.Log{log, log, closed, closed} {
		require.NoError(t, errorOf(l.Append(records, nil)))
		require.NoError(t, errorOf(l.Roll()))
	}
	backup := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, errorOf(closed.Backup(live, backup)))
	require.NoError(t, closed.Close())

	tp := offsetslog.TopicPartition{Topic: "t"}
	store, err := offsetslog.Open(dir, offsetslog.Options{InitialRebalanceDelay: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { store.Close() })
	require.NoError(t, store.Commit(live, offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{{TopicPartition: tp}}}))
	unloaded, err := offsetslog.OpenReadOnly(dir, store.Partitions(), offsetslog.Options{})
	require.NoError(t, err)
	coordinator, err := txn.Open(dir, store, txn.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { coordinator.Close() })
	producer, err := coordinator.Init(live, "id", 0)
	require.NoError(t, err)
	reader, err := consumer.New(dir, consumer.AppOptions("reader", loadingStore{store}))
	require.NoError(t, err)
	t.Cleanup(func() { reader.Close() })
	require.NoError(t, reader.Assign(live, tp))
	cleaner, err := seglog.NewCleaner(seglog.CleanerOptions{})
	require.NoError(t, err)
	fresh := func() string { return filepath.Join(t.TempDir(), "t-0") }

	type C = context.Context
	return map[string]func(C) error{
		"AppendContext":  func(c C) error { return errorOf(log.AppendContext(c, records, nil)) },
		"Wait":           func(c C) error { return log.Wait(c, 100) },
		"Records":        func(c C) error { return firstError(log.Records(c, 0, &seglog.IterOptions{Follow: true})) },
		"Batches":        func(c C) error { return firstError(log.Batches(c, 0, &seglog.IterOptions{Follow: true})) },
		"RecordsByKey":   func(c C) error { return firstError(log.RecordsByKey(c, []byte("k"), nil)) },
		"Compact":        func(c C) error { return errorOf(log.Compact(c, nil)) },
		"Pack":           func(c C) error { return errorOf(log.Pack(c, nil)) },
		"ApplyRetention": func(c C) error { return errorOf(log.ApplyRetention(c)) },
		"Log.Backup":     func(c C) error { return errorOf(log.Backup(c, fresh())) },
		"CleanWorst":     func(c C) error { return errorOf(cleaner.CleanWorst(c, []*seglog.Log{log})) },
		"Dir.Backup":     func(c C) error { return errorOf(dir.Backup(c, fresh())) },
		"Dir.Clean":      dir.Clean,
		"Dir.Maintain":   dir.Maintain,
		"Dir.Load":       func(c C) error { return dir.Load(c, nil) },
		"Restore":        func(c C) error { return errorOf(seglog.Restore(c, backup, fresh(), nil)) },
		"Verify":         func(c C) error { return errorOf(seglog.Verify(c, closed.Dir(), seglog.VerifyOptions{})) },
		"Repair":         func(c C) error { return errorOf(seglog.Repair(c, closed.Dir(), seglog.RepairOptions{})) },
		"Recover":        func(c C) error { return errorOf(seglog.Recover(c, closed.Dir(), fresh(), seglog.RecoverOptions{})) },
		"Store.Load":     unloaded.Load,
		"Store.Fetch":    func(c C) error { return errorOf(unloaded.Fetch(c, offsetslog.FetchRequest{Group: "g"})) },
		"Store.JoinGroup": func(c C) error {
			return errorOf(store.JoinGroup(c, offsetslog.JoinRequest{
				Group: "joining", ProtocolType: "test", Protocols: []offsetslog.Protocol{{Name: "p"}}, SessionTimeout: time.Minute, RebalanceTimeout: time.Hour,
			}))
		},
		"Coordinator.Init":     func(c C) error { return errorOf(coordinator.Init(c, "other", 0)) },
		"Coordinator.Maintain": coordinator.Maintain,
		"Producer.Begin":       func(c C) error { return errorOf(producer.Begin(c)) },
		"txn.Read":             func(c C) error { return errorOf(txn.Read(c, dir)) },
		"txn.FindOpen":         func(c C) error { return errorOf(txn.FindOpen(c, dir)) },
		"Consumer.Records":     func(c C) error { return firstError(reader.Records(c)) },
		"Consumer.CommitSync": func(c C) error {
			return reader.CommitSync(c, map[offsetslog.TopicPartition]consumer.OffsetAndMetadata{tp: {Offset: 1}})
		},
		"ExactlyOnce": func(c C) error {
			return consumer.ExactlyOnce(c, coordinator, consumer.Processor{ID: "once", Group: "once", Topics: []string{"t"}},
				func(C, []consumer.Record, *consumer.Output) error { return nil })
		},
	}
}

func TestContextErrorsMatchBothErrAndCause(t *testing.T) {
	cause := errors.New("shutting down")
	canceled, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	late, stop := context.WithTimeoutCause(t.Context(), 0, cause)
	defer stop()
	for name, call := range callsWithContext(t) {
		t.Run(name, func(t *testing.T) {
			for _, ctx := range []context.Context{canceled, late} {
				err := call(ctx)
				require.ErrorIs(t, err, ctx.Err())
				require.ErrorIs(t, err, cause)
			}
		})
	}
}

func TestContextErrorWithoutACauseIsNotWrapped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	calls := callsWithContext(t)
	for _, name := range []string{"CleanWorst", "Store.Fetch", "Store.JoinGroup", "Coordinator.Maintain", "ExactlyOnce"} {
		require.True(t, calls[name](ctx) == context.Canceled, name)
	}
}
