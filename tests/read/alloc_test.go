//go:build !race

package read_test

import (
	"context"
	"runtime"
	"slices"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// Apart from what they return, the hot paths allocate nothing, or the constant per call that each test
// states. Allocations inside the decompression libraries are not tested.

// allocLog returns a log of 2000 records, in batches of n.
func allocLog(t *testing.T, n int) *seglog.Log {
	t.Helper()
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for i := 0; i < 2000; i += n {
		_, err := l.Append(testkit.Many(n, int64(1+i)), nil)
		require.NoError(t, err)
	}
	return l
}

func TestGettingARecordIntoABufferAllocatesNothing(t *testing.T) {
	for _, n := range []int{1, 100} {
		l := allocLog(t, n)
		buf := make([]byte, 0, 1000)
		offset := int64(0)
		perCall := testing.AllocsPerRun(1000, func() {
			offset = (offset + 761) % 2000
			var err error
			if _, buf, err = l.GetBuffer(offset, buf); err != nil {
				t.Fatal(err)
			}
		})
		require.Zero(t, perCall, "batches of %d", n)
	}
}

func TestGettingARecordAllocatesTheRecordOnly(t *testing.T) {
	l := allocLog(t, 10)
	offset := int64(0)
	perCall := testing.AllocsPerRun(1000, func() {
		offset = (offset + 761) % 2000
		if _, err := l.Get(offset); err != nil {
			t.Fatal(err)
		}
	})
	require.LessOrEqual(t, perCall, 1.0)
}

func TestScanningAllocatesNothingPerRecord(t *testing.T) {
	l := allocLog(t, 10)
	ctx := context.Background()
	perScan := testing.AllocsPerRun(20, func() {
		n := 0
		for _, err := range l.Records(ctx, 0, nil) {
			if err != nil {
				t.Fatal(err)
			}
			n++
		}
		if n != 2000 {
			t.Fatal(n)
		}
	})
	require.LessOrEqual(t, perScan, 8.0, "for 2000 records")
}

func TestLookingUpATimeAllocatesNothing(t *testing.T) {
	l := allocLog(t, 10)
	timestamp := int64(1)
	perCall := testing.AllocsPerRun(1000, func() {
		timestamp = 1 + (timestamp+761)%2000
		if _, found, err := l.OffsetForTime(timestamp); err != nil || !found {
			t.Fatal(found, err)
		}
	})
	require.Zero(t, perCall)
}

func TestReadingIntoABufferAllocatesNothing(t *testing.T) {
	l := allocLog(t, 10)
	opts := &seglog.ReadOptions{Buffer: make([]byte, 1<<16)}
	offset := int64(0)
	perCall := testing.AllocsPerRun(1000, func() {
		offset = (offset + 761) % 2000
		if _, err := l.Read(offset, 1<<15, opts); err != nil {
			t.Fatal(err)
		}
	})
	require.Zero(t, perCall)
}

func TestAppendingAllocatesNothingInSteadyState(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Snappy} {
		opts := testkit.Quick
		opts.Compression = codec
		l := testkit.OpenLog(t, t.TempDir(), opts)
		records := testkit.Many(10, 1)
		perCall := testing.AllocsPerRun(1000, func() {
			if _, err := l.Append(records, nil); err != nil {
				t.Fatal(err)
			}
		})
		require.Zero(t, perCall, codec)
	}
}

func TestAppendingDurablyAllocatesNothingInSteadyState(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("without mappings, each sync opens the file of the durable end")
	}
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncAlways})
	records := testkit.Many(10, 1)
	perCall := testing.AllocsPerRun(200, func() {
		if _, err := l.Append(records, nil); err != nil {
			t.Fatal(err)
		}
	})
	require.Zero(t, perCall)
}

func TestAKnownProducersAppendAllocatesNoMoreThanAPlainOne(t *testing.T) {
	l := allocLog(t, 100)
	records := testkit.Many(1, 1)
	o := &seglog.AppendOptions{}
	plain := testing.AllocsPerRun(1000, func() {
		if _, err := l.Append(records, o); err != nil {
			t.Fatal(err)
		}
	})
	p := seglog.Producer{ID: 1, Transactional: true}
	o.Producer = &p
	perCall := testing.AllocsPerRun(1000, func() {
		if _, err := l.Append(records, o); err != nil {
			t.Fatal(err)
		}
		p.Sequence++
	})
	require.LessOrEqual(t, perCall, plain)
}

func TestScanningCommittedRecordsAllocatesNothingPerRecord(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for i := range int32(200) {
		p := seglog.Producer{ID: 1, Sequence: 10 * i, Transactional: true}
		_, err := l.Append(testkit.Many(10, 1), &seglog.AppendOptions{Producer: &p})
		require.NoError(t, err)
		if i%10 == 9 {
			_, err = l.EndTransaction(p, seglog.TransactionResult(i/10%2), nil)
			require.NoError(t, err)
		}
	}
	n := 0
	perScan := testing.AllocsPerRun(20, func() {
		n = 0
		for _, err := range l.Records(context.Background(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
			if err != nil {
				t.Fatal(err)
			}
			n++
		}
	})
	require.Equal(t, 1000, n)
	require.LessOrEqual(t, perScan, 20.0, "for 2000 records and 10 aborted transactions")
}

func TestAppendAsyncAllocatesNothing(t *testing.T) {
	l, records := allocLog(t, 1), []seglog.Record{{Value: []byte("without a timestamp")}}
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		if _, err := l.AppendAsync(records); err != nil {
			t.Fatal(err)
		}
	}))
}

// AllocsPerRun rounds down, so each run here is a whole scan.
func TestTheStepsOfACursorAllocateNothing(t *testing.T) {
	for name, fill := range map[string]func(*seglog.Log){
		"batches of 1":   func(l *seglog.Log) { appendShaped(t, l, 100, slices.Repeat([]int{1}, 6000)...) },
		"batches of 100": func(l *seglog.Log) { appendShaped(t, l, 100, slices.Repeat([]int{100}, 100)...) },
		"compressed": func(l *seglog.Log) {
			for i := range int64(50) {
				list := testkit.Many(20, 1)
				for j := range list {
					list[j].Offset = 20*i + int64(j)
				}
				_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 20 * i, Codec: record.Snappy}, list...), nil)
				require.NoError(t, err)
			}
		},
		"transactions": func(l *seglog.Log) {
			p := testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
			for i := range 200 {
				p.Send(20)
				p.End([]seglog.TransactionResult{seglog.Commit, seglog.Abort}[i%2])
			}
		},
	} {
		ctx, l := t.Context(), testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		fill(l)
		c, records := openCursor(t, l, &seglog.IterOptions{Isolation: seglog.ReadCommitted}), 0
		if name != "transactions" {
			c = openCursor(t, l, nil)
		}
		thereAndBack := func() {
			for c.Next(ctx) {
				records++
			}
			for c.Prev(ctx) {
				records--
			}
		}
		for range 3 { // the buffers grow
			thereAndBack()
		}
		require.Zero(t, testing.AllocsPerRun(5, thereAndBack), name)
		require.NoError(t, c.Err())
		require.Zero(t, records)
		require.True(t, c.Last(ctx))
	}
}
