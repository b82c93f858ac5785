package embedding_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func errOf(_ any, err error) error { return err }

func TestTheWrongKindOfDirectoryIsLeftAlone(t *testing.T) {
	data, backup := t.TempDir(), t.TempDir()
	d := testkit.OpenDir(t, data, seglog.AppDirOptions())
	testkit.Create(t, d, "t", 0)
	ok(t)(d.Backup(t.Context(), backup))
	require.NoError(t, d.Close())
	before := append(testkit.Names(t, data), testkit.Names(t, backup)...)
	require.ErrorContains(t, errOf(seglog.Open(data, seglog.Options{})), "use OpenDir")
	require.ErrorContains(t, errOf(seglog.Open(backup, seglog.Options{})), "use Restore")
	require.ErrorIs(t, errOf(seglog.Open(backup, seglog.Options{ReadOnly: true})), seglog.ErrNotALog)
	for _, readOnly := range []bool{false, true} {
		require.ErrorContains(t, errOf(seglog.OpenDir(backup, seglog.DirOptions{ReadOnly: readOnly})), "use Restore")
	}
	require.Equal(t, before, append(testkit.Names(t, data), testkit.Names(t, backup)...))
}

func TestUsageErrorsExplainTheFix(t *testing.T) {
	ctx := t.Context()
	plain := testkit.OpenDir(t, t.TempDir(), seglog.AppDirOptions())
	d := testkit.OpenDir(t, t.TempDir(), txn.Configure(seglog.AppDirOptions()))
	in := testkit.Create(t, d, "in", 0)
	ok(t)(in.Append(filler, nil))
	for range 2 { // closing frees the Dir for the next store and coordinator
		store, err := offsetslog.Open(d, offsetslog.AppOptions())
		require.NoError(t, err)
		coordinator, err := txn.Open(d, store, txn.Options{})
		require.NoError(t, err)
		c, err := consumer.New(d, consumer.AppOptions("g", store))
		require.NoError(t, err)
		once := func(id string) error {
			return consumer.ExactlyOnce(ctx, coordinator, consumer.Processor{ID: id, Group: "g", Topics: []string{"in"}},
				func(_ context.Context, _ []consumer.Record, out *consumer.Output) error {
					out.Append("missing", 0, filler...)
					return nil
				})
		}
		queue := consumer.Queue{Topic: "in", Group: "g", Delays: make([]time.Duration, 101)}
		require.NoError(t, plain.AlterTopic(offsetslog.Topic, map[string]string{"cleanup.policy": "delete"}))
		for want, err := range map[string]error{
			"has a Store already":       errOf(offsetslog.Open(d, offsetslog.Options{})),
			"has a Coordinator already": errOf(txn.Open(d, store, txn.Options{})),
			"remove the policy":         errOf(offsetslog.Open(plain, offsetslog.Options{})),
			"milliseconds":              errOf(in.Append([]seglog.Record{{Timestamp: time.Now().UnixNano()}}, nil)),
			"Coordinator is nil":        errOf(consumer.New(d, consumer.AppOptions("g", nil))),
			`invalid topic name "a b"`:  c.Subscribe("a b"),
			"a list of 101":             queue.Run(ctx, d, store, func(context.Context, consumer.Job) error { return nil }),
			"Processor.ID":              once(""),
			"create it first":           once("id"),
		} {
			require.ErrorContains(t, err, want)
		}
		require.NoError(t, c.Close())
		require.NoError(t, coordinator.Close())
		require.NoError(t, store.Close())
	}
}
