package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog/bench/peers/work"
)

const (
	floorName                          = "floor"
	rangeBytes, goroutines, rangesEach = 128 << 10, 2, 3
	sharedBytes                        = 2 << 10 // of an allocation for copies, as in RecordsBackward
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// floor is the least reader that scans one of seglog's segments on two cores. It cuts the file at index entries. Two goroutines
// read the ranges with pread, check their CRCs and decode them. It knows no codecs, gaps or headers, and trusts all lengths.
type floor struct {
	work.Log // nil
	file     *os.File
	cuts     []int64 // from 0 to the size of the file
}

// part is a decoded range.
type part struct {
	bytes   []byte
	records []work.Record
	err     error
}

func openFloor(dir string) (work.Log, error) {
	name := filepath.Join(dir, "00000000000000000000")
	index, indexErr := os.ReadFile(name + ".index")
	info, err := os.Stat(name + ".log")
	if err := errors.Join(indexErr, err); err != nil {
		return nil, err
	}
	cuts := []int64{0}
	for entry := range slices.Chunk(index, 8) {
		if position := int64(binary.BigEndian.Uint32(entry[4:])); position-cuts[len(cuts)-1] >= rangeBytes {
			cuts = append(cuts, position)
		}
	}
	file, err := os.Open(name + ".log")
	return &floor{file: file, cuts: append(cuts, info.Size())}, err
}

func (l *floor) Close() error { return l.file.Close() }

// Scan reads the whole segment.
func (l *floor) Scan(_ int64, f func(*work.Record) error) error { return l.Page(0, 0, false, f) }

// Page reads the whole segment too. Backwards it copies the keys and values, because the caller of RecordsBackward owns them.
func (l *floor) Page(_, _ int64, backward bool, f func(*work.Record) error) (err error) {
	var all sync.WaitGroup
	defer all.Wait()
	ranges := len(l.cuts) - 1
	var done [goroutines]chan *part
	for g := range done {
		done[g] = make(chan *part, rangesEach)
		all.Go(func() {
			var parts [rangesEach + 2]part // the caller has one, and one is being read
			for i := g; i < ranges; i += goroutines {
				p, at := &parts[i/goroutines%len(parts)], i
				if backward {
					at = ranges - 1 - i
				}
				p.err = l.read(p, l.cuts[at], l.cuts[at+1])
				if backward {
					copyRecords(p.records)
				}
				done[g] <- p
			}
		})
	}
	for i := range ranges {
		p := <-done[i%goroutines]
		if err == nil {
			err = p.err
		}
		for k := 0; k < len(p.records) && err == nil; k++ {
			if backward {
				err = f(&p.records[len(p.records)-1-k])
			} else {
				err = f(&p.records[k])
			}
		}
	}
	return err
}

// read fills p from the format of docs/reference/format/record-batch.md.
func (l *floor) read(p *part, from, to int64) error {
	p.bytes, p.records = slices.Grow(p.bytes[:0], int(to-from))[:to-from], p.records[:0]
	if _, err := l.file.ReadAt(p.bytes, from); err != nil {
		return err
	}
	for be, rest := binary.BigEndian, p.bytes; len(rest) > 0; {
		b := rest[:12+be.Uint32(rest[8:])]
		rest = rest[len(b):]
		base, baseTime := int64(be.Uint64(b)), int64(be.Uint64(b[27:]))
		if crc32.Checksum(b[21:], castagnoli) != be.Uint32(b[17:]) {
			return fmt.Errorf("the batch at offset %d has a wrong checksum", base)
		}
		n, count := len(p.records), int(be.Uint32(b[57:]))
		p.records = slices.Grow(p.records, count)[:n+count]
		for at := 61; n < len(p.records); n++ {
			r := &p.records[n]
			_, i := varint(b, at)
			timeDelta, i := varint(b, i+1) // after the attributes
			offsetDelta, i := varint(b, i)
			key, i := varint(b, i)
			value, k := varint(b, i+key)
			r.Offset, r.Time = base+int64(offsetDelta), baseTime+int64(timeDelta)
			r.Key, r.Value = b[i:i+key], b[k:k+value]
			at = k + value + 1 // after the number of headers
		}
	}
	return nil
}

// varint reads a number from 0 to 8191.
func varint(b []byte, i int) (value, next int) {
	if b[i] < 0x80 {
		return int(b[i] >> 1), i + 1
	}
	return int(b[i]&0x7f)>>1 | int(b[i+1])<<6, i + 2
}

func copyRecords(records []work.Record) {
	var room []byte
	for i := range records {
		r := &records[i]
		if len(room) < len(r.Key)+len(r.Value) {
			room = make([]byte, sharedBytes)
		}
		k := copy(room, r.Key)
		end := k + copy(room[k:], r.Value)
		r.Key, r.Value, room = room[:k], room[k:end], room[end:]
	}
}
