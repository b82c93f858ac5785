package consumer

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
)

func TestAConsumerSkipsNothingWhileAnotherProcessCompacts(t *testing.T) {
	effort.Slow(t)
	for seed := range level.Seeds(effort.Size(5, 30)) {
		t.Run("", func(t *testing.T) {
			writer, fsys := testkit.Lockstep(t, "/dir/orders-0", 8, seed)
			source := testkit.OpenDir(t, "/dir", seglog.DirOptions{FS: fsys, ReadOnly: true})
			opts := AppOptions("g", newHouse(t).store)
			opts.RefreshInterval, opts.MaxPollRecords = time.Nanosecond, 1 // so it refreshes while it lags
			c, err := New(source, opts)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			require.NoError(t, c.Assign(t.Context(), orders))
			const last = 47 // of the first eight segments
			found := []int64{-1}
			for found[len(found)-1] < last {
				batches, err := c.Poll(t.Context())
				require.NoError(t, err)
				for _, b := range batches {
					found = append(found, testkit.OffsetsOf(b.Records)...)
				}
			}
			kept := writer.Kept()
			for kept[len(kept)-1] > last {
				kept = kept[:len(kept)-1]
			}
			require.NoError(t, testkit.Complete(found, kept))
		})
	}
}

func TestAConsumerSkipsNothingThatAnotherProcessReplaces(t *testing.T) {
	truncate := func(h *house) { require.NoError(h.t, h.log(orders).TruncateTo(2)) }
	recreate := func(id byte) func(*house) {
		return func(h *house) {
			require.NoError(h.t, h.dir.DeletePartition("orders", 0))
			_, err := h.dir.CreatePartition("orders", 0, &seglog.CreateOptions{TopicID: [16]byte{id}})
			require.NoError(h.t, err)
		}
	}
	many := []string{"a", "b", "c", "d", "e", "f"}
	for name, change := range map[string]struct {
		do     func(*house)
		values []string
		to     []int64
	}{
		"a restart":             {(*house).reopen, many, nil},
		"truncated":             {truncate, many, []int64{2}},
		"truncated and shorter": {truncate, many[:1], []int64{2}},
		"truncated and as long": {truncate, many[:2], []int64{2}},
		"recreated":             {recreate(0), many, []int64{0}},
		"recreated with an id":  {recreate(2), many, []int64{0}},
	} {
		for _, stopped := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", stopped: ", stopped), func(t *testing.T) {
				writer, own := newHouse(t), newHouse(t)
				log, err := writer.dir.CreatePartition("orders", 0, &seglog.CreateOptions{TopicID: [16]byte{1}})
				require.NoError(t, err)
				require.NoError(t, log.SetLeaderEpoch(0)) // a truncation then begins no epoch
				var resets []int64
				var c *Consumer
				start := func() {
					opts := AppOptions("g", own.store)
					opts.RefreshInterval = time.Nanosecond
					opts.Events.Reset = func(_ tp, from, to int64, _ error) {
						if from >= 0 {
							resets = append(resets, to)
						}
					}
					c, err = New(testkit.OpenDir(t, "dir", seglog.DirOptions{FS: writer.disk.FS(), ReadOnly: true}), opts)
					require.NoError(t, err)
					require.NoError(t, c.Assign(t.Context(), orders))
				}
				restart := func() {
					finish(t, c)
					own.reopen()
					start()
				}
				writer.writeN(orders, 0, 4)
				start()
				require.Len(t, values(mustPoll(t, c)), 4)

				change.do(writer)
				writer.write(orders, change.values...)
				if stopped {
					restart()
				}
				require.Equal(t, change.values, values(mustPoll(t, c)))

				restart()
				writer.write(orders, "last")
				require.Equal(t, []string{"last"}, values(mustPoll(t, c)))
				require.Equal(t, change.to, resets)
				require.NoError(t, c.Close())
			})
		}
	}
}

func TestAConsumerInAnotherProcessDetectsAnOlderCopy(t *testing.T) {
	for epoch, want := range [][]string{{"kept", "a", "b"}, {"a", "b"}} { // only a new epoch shows where the two differ
		own, newer, older := newHouse(t), t.TempDir(), t.TempDir()
		write := func(dir string, epoch int, values ...string) {
			log := testkit.OpenLog(t, filepath.Join(dir, "orders-0"), seglog.Options{})
			require.NoError(t, log.SetLeaderEpoch(int32(epoch)))
			for _, value := range values {
				testkit.AppendEach(t, log, testkit.One(1, value))
			}
			require.NoError(t, log.Close())
			at := time.Now().Truncate(time.Second).Add(time.Microsecond) // a coarse clock could make it look compacted
			require.NoError(t, os.Chtimes(testkit.SegmentFile(log.Dir(), 0, ".log"), at, at))
		}
		read := func(dir string) []string {
			c, err := New(testkit.OpenDir(t, dir, seglog.DirOptions{ReadOnly: true}), AppOptions("g", own.store))
			require.NoError(t, err)
			defer finish(t, c)
			require.NoError(t, c.Assign(t.Context(), orders))
			return values(mustPoll(t, c))
		}
		write(newer, 0, "kept")
		require.NoError(t, os.CopyFS(older, os.DirFS(newer)))
		write(newer, 0, "lost")
		require.Equal(t, []string{"kept", "lost"}, read(newer))
		write(older, epoch, "a", "b")
		require.Equal(t, want, read(older))
	}
}

func TestAConsumerInAnotherProcessPassesNoRecordsInSilence(t *testing.T) {
	writer := newHouse(t)
	writer.writeN(orders, 0, 4)
	var skipped []int64
	opts := AppOptions("g", newHouse(t).store)
	opts.RefreshInterval = time.Nanosecond
	opts.ManualCommit = true
	opts.Events.Overtaken = func(_ tp, from, to int64) { skipped = append(skipped, from, to) }
	c, err := New(testkit.OpenDir(t, "dir", seglog.DirOptions{FS: writer.disk.FS(), ReadOnly: true}), opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	require.NoError(t, c.Assign(t.Context(), orders))
	require.Len(t, values(mustPoll(t, c)), 4)

	require.NoError(t, writer.log(orders).TruncateTo(1))
	writer.write(orders, "a")
	require.Equal(t, []string{"a"}, values(mustPoll(t, c)))
	require.NoError(t, c.CommitSync(t.Context(), map[tp]OffsetAndMetadata{orders: {Offset: 4}}))
	committed, err := c.Committed(t.Context(), orders)
	require.NoError(t, err)
	require.EqualValues(t, 1, committed[0].Offset, "4 was reached before the truncation")

	require.NoError(t, writer.log(orders).TruncateFullyAndStartAt(100))
	writer.write(orders, "b")
	require.Equal(t, []string{"b"}, values(mustPoll(t, c)))
	require.Equal(t, []int64{2, 100}, skipped)
}
