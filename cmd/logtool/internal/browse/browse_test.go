package browse

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

func opened(t require.TestingT, log *seglog.Log, number int32) *Partition {
	p := &Partition{Target: logdir.Target{Path: log.Dir()}}
	p.Topic, p.Partition = "t", number
	require.NoError(t, p.Use(log, false))
	return p
}

// countFully asks as a browser does, until nothing is pending. Most requests have time for only one span.
func countFully(t require.TestingT, cache *Counts, p *Partition, from, atLeast int64) (n Count, requests int) {
	for a := app.New(app.System()); ; requests++ {
		c := Counting{App: a, Cache: cache}
		if requests%3 == 1 {
			c.Began = time.Now()
		}
		if n = c.Count(p, from); !c.Pending {
			return n, requests + 1
		}
		require.True(t, n.Bound)
		require.GreaterOrEqual(t, n.N, atLeast)
		require.Less(t, requests, 100)
	}
}

func offsetsOf(t require.TestingT, log *seglog.Log, from int64, isolation seglog.Isolation, wanted func(seglog.Record) bool) (offsets []int64) {
	for rec, err := range log.Records(context.Background(), max(from, log.Offsets().Start), &seglog.IterOptions{Isolation: isolation}) {
		require.NoError(t, err)
		if wanted == nil || wanted(rec) {
			offsets = append(offsets, rec.Offset)
		}
	}
	return offsets
}

// One cache sees the whole history, so each change must invalidate what it has made wrong.
func TestCountsAreThoseOfACommittedRead(t *testing.T) {
	defer func(size int) { spanBytes = size }(spanBytes)
	spanBytes = 1000
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp(root, "")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 5000, SegmentIndexBytes: 4096, CleanupPolicy: seglog.CleanupCompact})
		require.NoError(t, err)
		defer log.Close()
		cache, nextID := &Counts{}, int64(1)
		var open []*seglog.Producer
		appendSome := func(t *rapid.T, p *seglog.Producer) {
			records := make([]seglog.Record, rapid.IntRange(1, 4).Draw(t, "records"))
			for i := range records {
				records[i].Key = fmt.Append(nil, rapid.IntRange(0, 9).Draw(t, "key"))
				records[i].Value = make([]byte, rapid.SampledFrom([]int{1, 1, 100, 400}).Draw(t, "size"))
			}
			_, err := log.Append(records, &seglog.AppendOptions{Producer: p})
			require.NoError(t, err)
			if p != nil {
				p.Sequence += int32(len(records))
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) { appendSome(t, nil) },
			"append in a transaction": func(t *rapid.T) {
				if len(open) == 0 || rapid.Bool().Draw(t, "new") {
					open, nextID = append(open, &seglog.Producer{ID: nextID, Transactional: true}), nextID+1
				}
				appendSome(t, open[len(open)-1])
			},
			"end the transactions": func(t *rapid.T) {
				for _, p := range open {
					_, err := log.EndTransaction(*p, rapid.SampledFrom([]seglog.TransactionResult{seglog.Commit, seglog.Abort}).Draw(t, "result"), nil)
					require.NoError(t, err)
				}
				open = nil
			},
			"compact": func(t *rapid.T) {
				_, err := log.Roll()
				require.NoError(t, err)
				_, err = log.Compact(context.Background(), nil)
				require.NoError(t, err)
			},
			"delete": func(t *rapid.T) {
				at := log.Offsets()
				require.NoError(t, log.DeleteBefore(rapid.Int64Range(at.Start, min(at.End, at.Start+3)).Draw(t, "before")))
			},
			"truncate and write again": func(t *rapid.T) {
				at := log.Offsets()
				require.NoError(t, log.ForceTruncateTo(max(at.Start, at.End-rapid.Int64Range(1, 6).Draw(t, "back"))))
				for began := time.Now().UnixMilli(); time.Now().UnixMilli() == began; {
					time.Sleep(100 * time.Microsecond) // in the same millisecond a new batch can equal the old one, which the cache compares
				}
				left, err := log.Transactions()
				require.NoError(t, err)
				for _, txn := range left {
					_, err := log.AbortTransaction(txn.ProducerID, nil)
					require.NoError(t, err)
				}
				open = nil
				appendSome(t, nil)
				appendSome(t, nil)
			},
			"": func(t *rapid.T) {
				p := opened(t, log, 0)
				for _, from := range []int64{rapid.Int64Range(0, p.End).Draw(t, "from"), 0} {
					want := int64(len(offsetsOf(t, log, from, seglog.ReadCommitted, nil)))
					got, _ := countFully(t, cache, p, from, want)
					require.Equal(t, Count{N: want}, got)
				}
			},
		})
	})
}

// A commit marker in a later segment, or past the last stable offset, is lost, and the transaction is aborted.
func TestACountFollowsALostCommitMarker(t *testing.T) {
	for _, loss := range []string{"truncation", "truncation in one segment", "repair"} {
		t.Run(loss, func(t *testing.T) {
			dir, cache := t.TempDir(), &Counts{}
			log := testkit.OpenLog(t, dir, seglog.Options{})
			succeeds := func(_ any, err error) { require.NoError(t, err) }
			roll := func() {
				if loss != "truncation in one segment" {
					succeeds(log.Roll())
				}
			}
			first, second := seglog.Producer{ID: 1, Transactional: true}, seglog.Producer{ID: 2, Transactional: true}
			succeeds(log.Append(make([]seglog.Record, 3), &seglog.AppendOptions{Producer: &first}))
			roll()
			// The record is newer than any marker, so a repair changes neither the segment's size nor its largest timestamp.
			newest := []seglog.Record{{Timestamp: time.Now().Add(time.Minute).UnixMilli()}}
			succeeds(log.Append(newest, &seglog.AppendOptions{Producer: &second}))
			succeeds(log.EndTransaction(first, seglog.Commit, nil))
			want := int64(0)
			if loss == "repair" {
				roll()
				succeeds(log.EndTransaction(second, seglog.Commit, nil))
				want = 1
			}
			n, _ := countFully(t, cache, opened(t, log, 0), 0, 3)
			require.Equal(t, Count{N: want + 3}, n)

			if loss == "repair" {
				require.NoError(t, log.Close())
				testkit.Edit(t, testkit.SegmentFile(dir, 3, ".log"), func(b []byte) []byte { b[len(b)-1]++; return b })
				succeeds(seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true}))
				log = testkit.OpenLog(t, dir, seglog.Options{})
			} else {
				require.NoError(t, log.ForceTruncateTo(4))
			}
			open, err := log.Transactions()
			require.NoError(t, err)
			for _, txn := range open {
				succeeds(log.AbortTransaction(txn.ProducerID, nil))
			}
			require.Len(t, offsetsOf(t, log, 0, seglog.ReadCommitted, nil), int(want))
			n, _ = countFully(t, cache, opened(t, log, 0), 0, want)
			require.Equal(t, Count{N: want}, n)
		})
	}
}

func TestAWarmCountReadsNothingAgain(t *testing.T) {
	log := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 9 << 20})
	for range 40 {
		testkit.Put(t, log, "k", strings.Repeat("v", 500_000))
	}
	log = testkit.Reopen(t, log, seglog.Options{}) // sealing in the background changes a file, which is then counted again
	cache, p := &Counts{}, opened(t, log, 0)
	n, requests := countFully(t, cache, p, 0, 40)
	require.Equal(t, Count{N: 40}, n)
	require.Greater(t, requests, 1)
	c := Counting{App: app.New(app.System()), Cache: cache}
	require.Equal(t, n, c.Count(p, 0))
	require.False(t, c.counted)
}

func TestDamageMakesACountABoundAndARow(t *testing.T) {
	dir := t.TempDir()
	log := testkit.OpenLog(t, dir, seglog.Options{})
	for i := range 120 {
		testkit.Put(t, log, "k", fmt.Sprintf("value %d.", i))
	}
	_, err := log.Roll()
	require.NoError(t, err)
	require.NoError(t, log.Close())
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte { return bytes.Replace(b, []byte("value 70."), []byte("VALUE 70."), 1) })
	p := opened(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}), 0)

	cache := &Counts{}
	n, _ := countFully(t, cache, p, 0, 119)
	require.Equal(t, Count{N: 120, Bound: true}, n)
	n, _ = countFully(t, cache, p, 60, 59)
	require.Equal(t, Count{N: 60, Bound: true}, n, "a lag that has the damage, which Log.Count would not notice")
	n, _ = countFully(t, cache, p, 80, 40)
	require.Equal(t, Count{N: 40}, n, "a lag after the damage")
	for _, start := range []string{"", "start"} {
		rows, _ := listAll(t, Listing{Start: startAt(t, start)}, p)
		require.Len(t, rows, 120, start)
		if start == "" {
			slices.Reverse(rows)
		}
		require.Contains(t, rows[70].Damage, "crc mismatch")
		require.Equal(t, []int64{69, 71}, []int64{rows[69].Offset, rows[71].Offset})
	}
}

func startAt(t require.TestingT, text string) (start app.OffsetFlag) {
	if text != "" {
		var err error
		start, err = app.ParseOffset(text, time.Now())
		require.NoError(t, err)
	}
	return start
}

// listAll follows the links from page to page.
func listAll(t require.TestingT, first Listing, partitions ...*Partition) (rows []Row, pages int) {
	began := Cursor{}
	for at := (Cursor{}); ; pages++ {
		l := first
		l.At, l.Began = at, began
		l.Fill(context.Background(), partitions, error.Error)
		require.False(t, l.Failed)
		require.LessOrEqual(t, len(l.Rows), PageRows)
		rows = append(rows, l.Rows...)
		if l.Left == 0 {
			return rows, pages + 1
		}
		var err error
		at, err = ParseCursor(l.Next.String())
		require.NoError(t, err)
		require.Less(t, pages, 10_000)
	}
}

func TestThePagesHaveEveryMatchOnce(t *testing.T) {
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		var partitions []*Partition
		for n := range int32(rapid.IntRange(1, 3).Draw(t, "partitions")) {
			dir, err := os.MkdirTemp(root, "")
			require.NoError(t, err)
			defer os.RemoveAll(dir)
			log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 8 << 20})
			require.NoError(t, err)
			defer log.Close()
			for i := range rapid.IntRange(0, 15).Draw(t, "runs") {
				size := rapid.SampledFrom([]int{1, 1, 1, 1, 1, 1, 1, 900_000}).Draw(t, "size")
				producer := &seglog.Producer{ID: int64(i), Transactional: true}
				batches, records := 1, make([]seglog.Record, rapid.IntRange(1, 120).Draw(t, "records"))
				if size > 1 {
					batches, records = len(records)/5+1, records[:1]
				}
				for range batches {
					for j := range records {
						records[j] = seglog.Record{Key: fmt.Appendf(nil, "%d-%d", i, j), Value: make([]byte, size)}
					}
					_, err := log.Append(records, &seglog.AppendOptions{Producer: producer})
					require.NoError(t, err)
					producer.Sequence += int32(len(records))
				}
				_, err = log.EndTransaction(*producer, []seglog.TransactionResult{seglog.Commit, seglog.Commit, seglog.Abort}[i%3], nil)
				require.NoError(t, err)
			}
			partitions = append(partitions, opened(t, log, n))
		}
		for _, start := range []string{"", "start", "17"} {
			l := Listing{Start: startAt(t, start), budget: rapid.SampledFrom([]int{1, 5000, 0}).Draw(t, "budget")}
			l.Committed, l.In = rapid.Bool().Draw(t, "committed"), "key"
			var wanted func(seglog.Record) bool
			if pattern := rapid.SampledFrom([]string{"", "7$", "^3-0$"}).Draw(t, "pattern"); pattern != "" {
				l.Pattern = regexp.MustCompile(pattern)
				wanted = func(r seglog.Record) bool { return l.Pattern.Match(r.Key) }
			}
			rows, _ := listAll(t, l, partitions...)
			if start == "" {
				slices.Reverse(rows)
			}
			for _, p := range partitions {
				var all, committed []int64
				for _, row := range rows {
					if row.Partition == p.Partition {
						if all = append(all, row.Offset); row.State == "" {
							committed = append(committed, row.Offset)
						}
					}
				}
				from := min(l.Start.N, p.End)
				require.Equal(t, offsetsOf(t, p.Log, from, seglog.ReadCommitted, wanted), committed)
				if !l.Committed {
					require.Equal(t, offsetsOf(t, p.Log, from, seglog.ReadUncommitted, wanted), all)
				}
			}
		}
	})
}

func TestASearchStopsAtItsBudgetAndSaysHowFarItGot(t *testing.T) {
	log := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
	for range 200 {
		testkit.Put(t, log, "k", strings.Repeat("v", 1000))
	}
	l := Listing{Search: Search{Pattern: regexp.MustCompile("x")}, Began: Cursor{}, budget: 1}
	l.Fill(t.Context(), []*Partition{opened(t, log, 3)}, error.Error)
	require.Equal(t, []Covered{{3, 150, 199}}, l.Covered)
	require.Equal(t, []int64{50, 150}, []int64{l.Read, l.Left})
	require.Equal(t, "3:150", l.Next.String())
}

func TestASearchLooksWhereItIsTold(t *testing.T) {
	log := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	_, err := log.Append([]seglog.Record{
		{Key: []byte("needle")},
		{Value: []byte(strings.Repeat("é", 5000) + "needle")},
		{Headers: []record.Header{{Key: "trace", Value: []byte("a")}, {Key: "trace", Value: []byte("needle")}}},
		{Headers: []record.Header{{Key: "needle"}}},
		{},
	}, nil)
	require.NoError(t, err)
	find := func(in, pattern string) (offsets []int64, rows []Row) {
		rows, _ = listAll(t, Listing{Search: Search{Pattern: regexp.MustCompile(pattern), In: in}, Start: startAt(t, "start")}, opened(t, log, 0))
		for _, row := range rows {
			offsets = append(offsets, row.Offset)
		}
		return offsets, rows
	}
	for in, want := range map[string][]int64{"": {0, 1, 2, 3}, "key": {0}, "value": {1}, "header": {2, 3}} {
		got, _ := find(in, "needle")
		require.Equal(t, want, got, in)
	}
	got, _ := find("header", "trace=nee")
	require.Equal(t, []int64{2}, got)
	_, rows := find("value", "needle")
	require.Equal(t, Content{Kind: "text", Before: "…" + strings.Repeat("é", 15), Match: "needle", Size: 10_006}, rows[0].Value)
}

func TestDeepJSONIsNotIndented(t *testing.T) {
	deep := strings.Repeat("[", 5000) + strings.Repeat("]", 5000)
	require.Equal(t, deep, Whole([]byte(deep), ShownBytes).Before)
	require.Equal(t, "JSON", Whole([]byte(`["`+strings.Repeat(`\"[`, 50)+`"]`), ShownBytes).Kind)
}

// FuzzContent: no bytes make a preview panic, and a form gives back the bytes that it was made of.
func FuzzContent(f *testing.F) {
	for _, seed := range []string{"", "a\r\nb", "\xff\x80\x80\x80\x80", "\n", `{"a":[1]}`, strings.Repeat("€", 200)} {
		f.Add([]byte(seed), uint16(100), uint16(130))
	}
	f.Fuzz(func(t *testing.T, b []byte, from, to uint16) {
		first, last := min(int(from), int(to), len(b)), min(max(int(from), int(to)), len(b))
		require.Equal(t, len(b), Preview(b, []int{first, last}).Size)
		require.Equal(t, len(b) > int(to), Whole(b, int(to)).Shortened)
		field := FieldOf(b, false)
		field.Text = strings.ReplaceAll(field.Text, "\n", "\r\n") // as a browser does
		back, err := field.Bytes("value")
		require.NoError(t, err)
		require.Equal(t, b, back)
	})
}

func TestASearchOfSeveralPartitionsIsInTimeOrder(t *testing.T) {
	var partitions []*Partition
	for n, every := range []int{1, 90, 7} {
		log := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
		for i := range 300 {
			r := seglog.Record{Timestamp: int64(1e12 + 3*i + n), Key: fmt.Append(nil, i%every == 0), Value: make([]byte, 400*n)}
			_, err := log.Append([]seglog.Record{r}, nil)
			require.NoError(t, err)
		}
		partitions = append(partitions, opened(t, log, int32(n)))
	}
	for _, start := range []string{"", "start"} {
		for _, budget := range []int{1, 20_000, 0} {
			rows, _ := listAll(t, Listing{Search: Search{Pattern: regexp.MustCompile("true")}, Start: startAt(t, start), budget: budget}, partitions...)
			if start == "" {
				slices.Reverse(rows)
			}
			require.Len(t, rows, 300+4+43)
			require.True(t, slices.IsSortedFunc(rows, func(a, b Row) int { return int(a.Timestamp - b.Timestamp) }), "%q, %d", start, budget)
		}
	}
}
