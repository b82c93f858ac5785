package ahead

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/fastpath"
	"github.com/seglog/seglog/record"
)

// largestRange limits the bytes of a range. It has room for the largest batch that Kafka takes by default.
const largestRange = 1280 << 10

// job reads and prepares one range.
type job struct {
	Range
	order
}

// order is what a job has to do.
type order struct {
	file File
	opts Options
	work fastpath.Work
	size int

	// Forwards, a range begins where the last one has ended, which chain has. So the file is read in order, and needs no index.
	// Backwards, chain is nil, and the range has exactly `size` bytes from its position on.
	chain   *atomic.Int64
	indexed int64 // backwards: see Reader.Below
}

var (
	jobs      = sync.Pool{New: func() any { return new(job) }}
	iterators = sync.Pool{New: func() any { return new(record.Iterator) }}
)

// release returns j, which may be nil, to the pool.
func (j *job) release() {
	if j != nil {
		j.order = order{}
		jobs.Put(j)
	}
}

// Begin reads a range forwards, up to the end of the batch in which its size is reached.
func (j *job) Begin() {
	if j.chain == nil {
		return
	}
	j.Position = j.chain.Load()
	j.read(j.size + record.MinFrame)
	const lengthAt, magicAt = 8, 16
	end := 0
	for end < j.size && len(j.Bytes)-end >= record.MinFrame {
		size := int64(binary.BigEndian.Uint32(j.Bytes[end+lengthAt:])) + record.LogOverhead
		if int8(j.Bytes[end+magicAt]) != record.MagicV2 || size < record.HeaderSize || size > int64(largestRange-end) {
			break
		}
		end += int(size)
	}
	if end == 0 {
		j.chain.Store(j.file.End)
		return
	}
	j.read(end + record.MinFrame)
	j.chain.Store(j.Position + int64(end))
}

// read makes j.Bytes the first n bytes of the range, or as many as it can read.
func (j *job) read(n int) {
	n = int(max(min(int64(n), j.file.End-j.Position), 0))
	has := len(j.Bytes)
	if n <= has {
		j.Bytes = j.Bytes[:n]
		return
	}
	if n > cap(j.Bytes) {
		j.Bytes = slices.Grow(j.Bytes, n+n/4-has)
	}
	defer func() { _ = recover() }() // the scan repeats the read, so the panic of a file system reaches its caller
	got, _ := j.file.ReadAt(j.Bytes[has:n], j.Position+int64(has))
	j.Bytes = j.Bytes[:has+got]
}

// Run prepares the batches.
func (j *job) Run() {
	if j.chain == nil {
		j.read(j.size + record.MinFrame)
	}
	it := iterators.Get().(*record.Iterator)
	defer iterators.Put(it)
	it.SetOptions(record.DecodeOptions{MaxDecompressed: j.opts.MaxDecompressed})
	it.FastPaths().Prepare(&j.Range, j.work)
	if j.opts.Finish != nil && len(j.Batches) > 0 {
		j.opts.Finish(j.RecordsOf(0, len(j.Batches)))
	}
}

// agreesWithIndex reports whether the index confirms the offsets of the first batch. Nothing else does, because no checksum covers
// them, and the batch before it is in another range.
func (j *job) agreesWithIndex() bool {
	for i, b := range j.Batches {
		if j.indexed < 0 || b.Last == j.indexed {
			return true
		}
		if i+1 < len(j.Batches) && j.Batches[i+1].First != b.Last+1 {
			break
		}
	}
	return false
}
