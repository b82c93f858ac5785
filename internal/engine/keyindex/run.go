package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"sort"

	"github.com/seglog/seglog/internal/base/crc32c"
)

// The file format is described in the package comment.
const (
	magic        = 0x534c4b49 // "SLKI"
	version      = 1
	headerSize   = 72
	entrySize    = 8
	blockEntries = 512

	// A run is sealed when it reaches either limit. The limits bound the memory used by the open run,
	// and how much of the log must be read again after a crash.
	runEntries = 1 << 17
	runBytes   = 64 << 20
)

var (
	be         = binary.BigEndian
	errDamaged = errors.New("key index file is damaged")
)

func checksum(b []byte) uint32 { return crc32c.Sum(b) }

// An entry is the hash of a key in the upper half and an offset, relative to
// header.Base, in the lower half.
type entry uint64

func (e entry) hash() uint32 { return uint32(e >> 32) }

type header struct {
	Magic, Version uint32
	From, To       int64 // the run covers the offsets [From, To)
	Base           int64
	Bytes          int64   // total size of the keys and values that the run covers
	LastBatch      BatchID // identifies the batch at offset To-1
	Entries, Words uint32
}

type block struct{ FirstHash, CRC uint32 }

// A run indexes a range of offsets. An open run collects entries in memory. A sealed run stores its
// entries, sorted, in a file.
type run struct {
	header
	open   *table
	filter filter
	blocks []block
	image  []byte // the contents of the file, kept until the file has been written
	file   mappedFile
}

func newRun(from int64) *run {
	return &run{header: header{Magic: magic, Version: version, From: from, To: from}, open: new(table)}
}

func (r *run) name() string { return fmt.Sprintf("%020d%s", r.From, suffix) }

// takes reports whether the record at offset fits the run.
func (r *run) takes(offset int64) bool {
	return r.Entries < runEntries && r.Bytes < runBytes && (r.Entries == 0 || offset-r.Base <= math.MaxUint32)
}

func (r *run) add(key []byte, offset int64) {
	if r.Entries == 0 {
		r.Base = offset
	}
	r.Entries++
	r.open.entries = append(r.open.entries, entry(checksum(key))<<32|entry(offset-r.Base))
}

// entriesAt is the position of the first entry in the file.
func (r *run) entriesAt() int {
	return headerSize + 8*len(r.filter) + 8*len(r.blocks) + 4
}

func blocksFor(entries uint32) []block {
	return make([]block, (entries+blockEntries-1)/blockEntries)
}

// seal closes an open run and encodes the contents of its file into r.image.
func (r *run) seal() {
	entries := r.open.sorted()
	r.open, r.filter, r.blocks = nil, newFilter(entries), blocksFor(r.Entries)
	r.Words = uint32(len(r.filter))
	r.image = make([]byte, r.entriesAt(), r.entriesAt()+entrySize*len(entries))
	for i := range r.blocks {
		part, at := entries[i*blockEntries:min(len(entries), (i+1)*blockEntries)], len(r.image)
		for _, e := range part {
			r.image = be.AppendUint64(r.image, uint64(e))
		}
		r.blocks[i] = block{part[0].hash(), checksum(r.image[at:])}
	}
	head := r.image[:0]
	for _, part := range []any{r.header, []uint64(r.filter), r.blocks} {
		head, _ = binary.Append(head, be, part) // fails only for types without a fixed size
	}
	be.PutUint32(r.image[len(head):], checksum(head))
}

// readRun reads a run's header, filter and block list from its file, but not the entries.
func readRun(f io.ReaderAt) (*run, error) {
	r, sum := new(run), crc32.New(crc32c.Table)
	in := io.TeeReader(io.NewSectionReader(f, 0, math.MaxInt64), sum)
	if err := binary.Read(in, be, &r.header); err != nil {
		return nil, err
	}
	if r.Magic != magic || r.Version != version || r.From < 0 || r.To <= r.From ||
		r.Entries > runEntries || r.Words == 0 || r.Words > r.Entries+1 {
		return nil, errDamaged
	}
	r.filter, r.blocks = make(filter, r.Words), blocksFor(r.Entries)
	err := errors.Join(binary.Read(in, be, []uint64(r.filter)), binary.Read(in, be, r.blocks))
	want, got := sum.Sum32(), uint32(0)
	if err != nil || binary.Read(in, be, &got) != nil || got != want {
		return nil, errDamaged
	}
	return r, nil
}

// blocksOf returns the range of blocks that may hold a hash.
func blocksOf(blocks []block, hash uint32) (from, to int) {
	// Hashes are spread evenly, so a few blocks around the estimate usually enclose this one.
	const margin = 12
	estimate := int(uint64(hash) * uint64(len(blocks)) >> 32)
	skipped, end := estimate-margin, estimate+margin
	if skipped >= 0 && end < len(blocks) && blocks[skipped].FirstHash < hash && hash < blocks[end].FirstHash {
		blocks = blocks[skipped:end]
	} else {
		skipped = 0
	}
	from = sort.Search(len(blocks), func(i int) bool { return blocks[i].FirstHash >= hash })
	to = sort.Search(len(blocks), func(i int) bool { return blocks[i].FirstHash > hash })
	return skipped + max(0, from-1), skipped + to
}

// sortedEntries is the content of a block.
type sortedEntries []byte

func (b sortedEntries) len() int { return len(b) / entrySize }

func (b sortedEntries) at(i int) entry { return entry(be.Uint64(b[i*entrySize:])) }

// backwards visits the entries of a hash, newest first. It stops and returns false if visit does.
func (b sortedEntries) backwards(hash uint32, visit func(entry) bool) bool {
	i := sort.Search(b.len(), func(i int) bool { return b.at(i).hash() > hash })
	for ; i > 0 && b.at(i-1).hash() == hash; i-- {
		if !visit(b.at(i - 1)) {
			return false
		}
	}
	return true
}
