// Package ahead reads a log file ahead of a long scan, on the workers of package workers. It cuts the file into ranges, and
// has their batches checked, and if the scan needs it decompressed and decoded.
//
// It never reports an error, and decides nothing. A range has only valid batches of magic 2 that follow each other, and ends
// before anything else. The scan takes a batch from a range if it has got to the position of that batch by itself, and
// still checks it against its neighbours. Wherever there is no such batch, it reads the file as if nothing was read ahead.
package ahead

import (
	"bytes"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/fastpath"
	"github.com/seglog/seglog/internal/base/workers"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// Range is a part of a log file with its prepared batches.
type Range = fastpath.Range[record.Record, record.Header]

// Options say what a scan needs.
type Options struct {
	// Decode has all records decoded. Otherwise batches are decompressed once the scan has shown that it needs that.
	Decode          bool
	MaxDecompressed int64 // see record.DecodeOptions
	// Backward means that the scan calls Below. From then finds nothing.
	Backward bool
	// Finish, if not nil, gets the decoded records of each range, on any goroutine. It may change them.
	Finish func([]record.Record)
	Share  workers.Share
}

// Source is the part of a vfs.File that a Reader uses. Only ReadAt is called from several goroutines.
type Source interface {
	io.ReaderAt
	Stat() (fs.FileInfo, error)
}

// File is the file of a scan.
type File struct {
	Source
	End int64 // nothing from here on is read
	// Shared means that another process may truncate the file. A range then counts only if the file still has it.
	Shared bool
}

// Sizes say when a scan counts as long, and how much a range has.
type Sizes struct {
	Long  int64 // bytes that the scan has read itself
	Range int   // bytes, after decompression
}

var sizes atomic.Pointer[Sizes]

func init() { sizes.Store(&Sizes{Long: 384 << 10, Range: 128 << 10}) }

// SetSizes is for tests. It returns the previous sizes.
func SetSizes(s Sizes) Sizes { return *sizes.Swap(&s) }

var taken atomic.Int64

// Taken returns the number of ranges that the scans of the process have got.
func Taken() int64 { return taken.Load() }

const (
	// rampRanges is the number of ranges after which a scan reads one further ahead. That limits the waste if it stops.
	rampRanges = 4
	// mostMisses limits how often the way to the next attempt doubles.
	mostMisses = 7
)

// Reader reads ahead for one scan. The zero value is off.
type Reader struct {
	opts   Options
	on     bool
	read   int64 // the bytes that the scan has read itself, since it began or missed
	misses uint  // attempts in a row that gave no batch

	current *Range // the range that the scan is in, or nil
	index   int    // of the batch that it has asked for last
	*pipeline
}

// pipeline is the part of a Reader that only a long scan needs.
type pipeline struct {
	queue   workers.Queue
	started bool         // since the last Drop
	next    atomic.Int64 // where the next range begins, or ends if the scan goes backwards
	held    *job         // has the memory of the last range, which the scan may use until the next one
	ranges  int          // that the scan has got in a row
	size    int          // of the next range in the file, or 0 if nothing is known yet
	work    fastpath.Work
	header  [record.HeaderSize]byte
}

// Begin turns the Reader on, for a new scan. The bytes of the last range stay valid until the next one.
func (r *Reader) Begin(opts Options) {
	r.Drop()
	r.opts, r.on, r.read, r.misses = opts, true, 0, 0
	if p := r.pipeline; p != nil {
		p.ranges, p.size, p.work = 0, 0, fastpath.Check
	}
}

// End turns the Reader off. Its workers have ended when it returns, and its ranges are invalid.
func (r *Reader) End() {
	r.Drop()
	r.on = false
	if p := r.pipeline; p != nil && p.held != nil {
		p.held.release()
		p.held = nil
	}
}

// Drop forgets what was read ahead. The bytes of the last range stay valid until the next one.
func (r *Reader) Drop() {
	if r.pipeline != nil && r.started {
		r.drop()
	}
}

func (r *Reader) drop() {
	if r.stop() { // the scan jumps, so it must show again that it is long
		r.read, r.ranges = 0, 0
	}
	r.current, r.started = nil, false
}

// stop empties the queue, and reports whether that has wasted work.
func (p *pipeline) stop() (wasted bool) {
	p.queue.Stop(func(j workers.Job) {
		wasted = wasted || len(j.(*job).Bytes) > 0
		j.(*job).release()
	})
	return wasted
}

// Count tells the Reader of bytes that the scan has read itself.
func (r *Reader) Count(n int) { r.read += int64(n) }

// Due reports whether the scan should ask for a range.
func (r *Reader) Due() bool {
	return r.on && r.read >= sizes.Load().Long<<r.misses && r.opts.Share.Limit() > 0
}

// Small reports whether a part of a file is too small for the workers.
func Small(bytes int64) bool { return bytes < 2*int64(sizes.Load().Range) }

// At returns the range that has a batch at a position, and the index of that batch, or nil.
func (r *Reader) At(position int64) (*Range, int) {
	if r.current == nil {
		return nil, 0
	}
	return r.find(position)
}

func (r *Reader) find(position int64) (*Range, int) {
	c, at := r.current, position-r.current.Position
	for r.index < len(c.Batches) && int64(c.Start(r.index)) < at {
		r.index++
	}
	if r.index == len(c.Batches) || int64(c.Start(r.index)) != at {
		return nil, 0
	}
	return c, r.index
}

// Skip tells the Reader that the scan has passed the batches of its range below index i.
func (r *Reader) Skip(i int) { r.index = i }

// From makes the range that begins at a position the current one, and reports whether there is one.
func (r *Reader) From(f File, position int64) bool {
	continues := r.current != nil && r.current.End() == position
	if r.opts.Backward || !continues && Small(f.End-position) {
		return false
	}
	add := func() bool {
		if r.next.Load() >= f.End {
			return false
		}
		r.queue.Add(r.newJob(f))
		return true
	}
	if r.take(f, position, add, func(j *job) bool { return j.Position == position }) == nil {
		return false
	}
	if r.current.End() >= f.End {
		r.stop()
	}
	return true
}

// Below returns the range that ends at a position, or nil. The function `cut` returns the position of a batch that is about
// `size` bytes below another, and an offset that the scan has to find at the end of that batch or of an adjacent one. It returns
// -1 for no such offset.
func (r *Reader) Below(f File, position int64, cut func(below int64, size int) (position, offset int64)) *Range {
	add := func() bool {
		to := r.next.Load()
		from, offset := cut(to, r.rangeSize())
		if from < 0 || from >= to || to-from > largestRange {
			return false
		}
		j := r.newJob(f)
		j.Position, j.size, j.chain, j.indexed = from, int(to-from), nil, offset
		r.next.Store(from)
		r.queue.Add(j)
		return true
	}
	return r.take(f, position, add, func(j *job) bool { return j.End() == position && j.agreesWithIndex() })
}

// take returns the next range if it fits, and otherwise begins again at a position. `add` adds one job to the queue.
func (r *Reader) take(f File, position int64, add func() bool, fits func(*job) bool) *Range {
	if r.pipeline == nil {
		r.pipeline = new(pipeline)
	}
	if !r.started && isStream(f) {
		r.Miss()
		return nil
	}
	r.started = true
	if !r.queue.Lease() { // other scans use the cores, and this one is faster without ranges
		r.drop()
		r.read = 0
		return nil
	}
	r.learn()
	r.current, r.queue.Share = nil, r.opts.Share
	usable := func(j *job) bool { return j != nil && len(j.Batches) > 0 && fits(j) && r.stillThere(f, j) }
	j, _ := r.queue.Take().(*job)
	if j != nil && !usable(j) {
		j.release()
		r.stop()
		r.ranges = 0
	} else if j != nil {
		return r.hold(j, add)
	}
	r.next.Store(position)
	add()
	j, _ = r.queue.Take().(*job)
	if usable(j) {
		return r.hold(j, add)
	}
	j.release()
	r.Miss()
	return nil
}

// isStream reports whether the file may not bear workers.
func isStream(f File) bool {
	info, err := f.Stat()
	return err != nil || vfs.IsStream(info)
}

// Miss tells the Reader that the scan could not use a range. The next attempt comes after twice as many bytes.
func (r *Reader) Miss() {
	r.drop()
	r.read, r.ranges, r.misses = 0, 0, min(r.misses+1, mostMisses)
}

// hold makes j the current range, and has the following ones read.
func (r *Reader) hold(j *job, add func() bool) *Range {
	r.held.release()
	r.held, r.current, r.index = j, &j.Range, 0
	taken.Add(1)
	r.ranges++
	if r.ranges > rampRanges {
		r.misses = 0
	}
	r.fit(j)
	// The first range has no successors yet, because it shows how large they should be, and what the scan does with them.
	if depth := min((r.ranges+rampRanges-2)/rampRanges, r.opts.Share.Depth()); depth > 0 && r.queue.Lease() {
		for n := r.queue.Len(); n < depth && add(); n++ {
		}
		r.queue.Start()
	}
	return r.current
}

// fit chooses the size of the next ranges, so that they decompress to the usual size.
func (p *pipeline) fit(j *job) {
	usual := sizes.Load().Range
	p.size = usual
	if stored := int(j.End() - j.Position); j.Decompressed > stored {
		p.size = max(int(int64(usual)*int64(stored)/int64(j.Decompressed)), usual/64, 1)
	}
}

// learn has the next ranges decompressed if the scan has decoded most compressed batches of the last one.
func (r *Reader) learn() {
	if r.current == nil || len(r.current.Compressed) == 0 || r.opts.Decode {
		return
	}
	needed := 0
	for i := range r.current.Compressed {
		if r.current.Compressed[i].Needed() {
			needed++
		}
	}
	switch {
	case 2*needed < len(r.current.Compressed):
		r.work = fastpath.Check
	case r.work == fastpath.Check:
		r.work, r.size = fastpath.Decompress, 0
	}
}

// Decompresses reports whether the last range had batches that were decompressed.
func (r *Reader) Decompresses() bool {
	return r.pipeline != nil && r.held != nil && r.held.Decompressed > 0
}

func (p *pipeline) rangeSize() int {
	if p.size == 0 {
		return max(sizes.Load().Range/4, 1)
	}
	return p.size
}

func (r *Reader) newJob(f File) *job {
	j := jobs.Get().(*job)
	j.Bytes, j.Batches = j.Bytes[:0], j.Batches[:0]
	j.order = order{file: f, opts: r.opts, work: r.work, size: r.rangeSize(), chain: &r.next}
	if r.opts.Decode {
		j.work = fastpath.Decode
	}
	return j
}

// stillThere reports whether the file still has the header of the last batch of j.
func (p *pipeline) stillThere(f File, j *job) bool {
	if !f.Shared {
		return true
	}
	start := j.Start(len(j.Batches) - 1)
	n, _ := f.ReadAt(p.header[:], j.Position+int64(start))
	return n == len(p.header) && bytes.HasPrefix(j.Bytes[start:], p.header[:])
}
