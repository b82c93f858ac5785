package main

import (
	"iter"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/segment"
)

// lookUps is the number of random look-ups in a trial.
const lookUps = 5000

var (
	writeCalls = side{"one `write` of each batch's values", func(t *trial) {
		f := must(os.Create(t.path("file")))
		defer f.Close()
		var buffer []byte
		t.measure(func() {
			for batch := range slices.Chunk(t.records, t.batch) {
				buffer = buffer[:0]
				for _, r := range batch {
					buffer = append(append(buffer, r.Key...), r.Value...)
				}
				must(f.Write(buffer))
			}
		})
	}}
	readCalls = side{"a `pread` of 4 KiB", func(t *trial) {
		f := must(os.Open(t.lines()))
		defer f.Close()
		size, buffer := must(f.Stat()).Size()-4096, make([]byte, 4096)
		t.atRandom(func(i int) { must(f.ReadAt(buffer, size*int64(i)/int64(t.n))) })
	}}
	appendAll = side{"`Log.Append`", func(t *trial) {
		l := t.open(t.path("t-0"), seglog.Options{Sync: seglog.SyncNever, Compression: t.codec})
		t.measure(func() { t.appendTo(l) })
		expectCount(int(l.Offsets().End), t.n)
	}}
	scan = side{"`Records`", func(t *trial) { t.iterate(t.reader().Records(ctx, 0, nil), func(*seglog.Record) {}) }}
	get  = side{"`Log.Get`", func(t *trial) {
		l := t.filled(seglog.Options{})
		t.find(func(i int) seglog.Record { return must(l.Get(int64(i))) })
	}}
	getByTime = side{"`RecordForTime`", func(t *trial) {
		l := t.filled(seglog.Options{})
		t.find(func(i int) seglog.Record { return found(l.RecordForTime(t.records[i].Timestamp)) })
	}}
	scanToMap = side{"a scan into a map", func(t *trial) {
		latest := map[string]string{}
		t.iterate(t.reader().Records(ctx, 0, nil), func(r *seglog.Record) { latest[string(r.Key)] = string(r.Value) })
	}}
)

func (t *trial) open(path string, opts seglog.Options) *seglog.Log {
	l := must(seglog.Open(path, opts))
	t.atEnd(func() { check(l.Close()) })
	return l
}

func (t *trial) reader() *seglog.Log { return t.open(t.log(), seglog.Options{ReadOnly: true}) }

// filled returns a log of one segment that has just been written, as a segment.File has.
func (t *trial) filled(opts seglog.Options) *seglog.Log {
	opts.Sync, opts.Compression = seglog.SyncNever, t.codec
	l := t.open(t.path("t-0"), opts)
	t.appendTo(l)
	return l
}

func (t *trial) iterate(records iter.Seq2[seglog.Record, error], visit func(*seglog.Record)) {
	n := 0
	var r seglog.Record
	var err error
	t.measure(func() {
		for r, err = range records {
			check(err)
			visit(&r)
			n++
		}
	})
	expectCount(n, t.n)
}

func (t *trial) atRandom(visit func(i int)) {
	random := rand.New(rand.NewPCG(2, 3))
	t.measure(func() {
		for range lookUps {
			visit(random.IntN(t.n))
		}
	})
}

// find measures look-ups, each of which must return a record with the key of record i.
func (t *trial) find(lookUp func(i int) seglog.Record) {
	t.atRandom(func(i int) { expect(string(lookUp(i).Key) == string(t.records[i].Key), "the right record") })
}

func found(r seglog.Record, ok bool, err error) seglog.Record {
	check(err)
	expect(ok, "a record")
	return r
}

// segmentFile returns a new segment.File, and the function that fills it.
func (t *trial) segmentFile() (f *segment.File, fill func()) {
	f = must(segment.CreateFile(t.scratch, 0, &segment.FileOptions{Compression: t.codec}))
	t.atEnd(func() { check(f.Close()) })
	return f, func() {
		for batch := range slices.Chunk(t.records, t.batch) {
			must(f.Append(batch...))
		}
		expectCount(int(f.NextOffset()), t.n)
	}
}

func libraryRows() []row {
	return []row{
		{"library: `Log.Append`, no sync", appendAll.work, writeCalls, 0},
		{"library: `Records`", scan.work, readFiles, 0},
		{"library: `RecordsBackward`", func(t *trial) {
			t.iterate(t.reader().RecordsBackward(ctx, 0, nil), func(*seglog.Record) {})
		}, scan, 0},
		{"library: `Cursor`", func(t *trial) {
			c, n := t.reader().Cursor(nil), 0
			t.measure(func() {
				for ok := c.First(ctx); ok; ok = c.Next(ctx) {
					n++
				}
			})
			check(c.Close())
			expectCount(n, t.n)
		}, scan, 0},
		{"library: `Count`", func(t *trial) {
			l := t.reader()
			t.measure(func() { expectCount(int(must(l.Count(ctx, 0, nil))), t.n) })
		}, scan, 0},
		{"library: `Log.Get`", get.work, readCalls, 0},
		{"library: `RecordForTime`", getByTime.work, get, 0},
		{"library: `LatestByKey`", func(t *trial) {
			l := t.filled(seglog.Options{KeyIndex: true})
			found(l.LatestByKey(ctx, t.records[0].Key)) // waits for the index
			t.find(func(i int) seglog.Record { return found(l.LatestByKey(ctx, t.records[i].Key)) })
		}, get, 0},
		{"library: `table.Open`", openTable.work, scanToMap, 1.5},
		{"library: `segment.File.Append`", func(t *trial) {
			_, fill := t.segmentFile()
			t.measure(fill)
		}, appendAll, 1.3},
		{"library: `segment.File.Get`", func(t *trial) {
			f, fill := t.segmentFile()
			fill()
			t.find(func(i int) seglog.Record { return must(f.Get(int64(i))) })
		}, get, 1.3},
		{"library: `segment.File.GetByTime`", func(t *trial) {
			f, fill := t.segmentFile()
			fill()
			t.find(func(i int) seglog.Record { return must(f.GetByTime(t.records[i].Timestamp)) })
		}, getByTime, 1.3},
	}
}
