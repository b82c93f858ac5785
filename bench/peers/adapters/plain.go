package adapters

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"sort"
	"syscall"

	"github.com/seglog/seglog/bench/peers/work"
)

// The floor of a look-up by the sparse index. It has no locks, one segment, no codecs and no gaps.
var plainSpec = work.Spec{
	Name: work.PlainReader, Of: seglogSpec.Name,
	How: "reads a segment that seglog has written: it maps the three files, searches the indexes, steps over batch headers, " +
		"checks the CRC of the whole batch, skips records by their lengths, and copies each record that it returns",
	Open:       seglogSpec.Open,
	OpenReader: openPlain,
	Only:       []string{"lookup-"},
	Lacks:      map[string]string{"": "is only the floor of the look-ups", "lookup-": "", "fill-lookup-": ""},
}

// plainReader reads the formats of docs/reference/format/record-batch.md, offset-index.md and time-index.md.
type plainReader struct {
	log, index, times []byte // mapped
	copied            []byte // the last record
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (p *plainReader) Get(offset int64, r *work.Record) error { return p.read(offset, 1, r, nil) }

func (p *plainReader) Page(offset, n int64, backward bool, f func(*work.Record) error) error {
	if backward {
		return work.Lacking("reads only forwards")
	}
	return p.read(offset, n, new(work.Record), f)
}

// read puts n records into r, one after the other, and passes each to f, which may be nil.
func (p *plainReader) read(offset, n int64, r *work.Record, f func(*work.Record) error) (err error) {
	defer catchFault(debug.SetPanicOnFault(true), &err)
	be, rest := binary.BigEndian, p.from(offset)
	for end := offset + n; offset < end; {
		batch := rest[:12+be.Uint32(rest[8:])]
		rest = rest[len(batch):]
		base := int64(be.Uint64(batch))
		last := base + int64(be.Uint32(batch[23:]))
		if last < offset {
			continue
		}
		if crc32.Checksum(batch[21:], castagnoli) != be.Uint32(batch[17:]) {
			return fmt.Errorf("the batch at offset %d has a wrong checksum", base)
		}
		records := batch[61:]
		for at := base; at <= last && offset < end; at++ {
			var record []byte
			record, records = sized(records)
			if at < offset {
				continue
			}
			p.copied = append(p.copied[:0], record...)
			decodePlain(p.copied, base, int64(be.Uint64(batch[27:])), r)
			offset++
			if f == nil {
				continue
			}
			if err := f(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// from returns the log from the last index entry at or below offset.
func (p *plainReader) from(offset int64) []byte {
	be := binary.BigEndian
	if i := sort.Search(len(p.index)/8, func(i int) bool { return int64(be.Uint32(p.index[8*i:])) > offset }); i > 0 {
		return p.log[be.Uint32(p.index[8*i-4:]):]
	}
	return p.log
}

// catchFault reports a file that was cut, or a wrong length.
func catchFault(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	if fault := recover(); fault != nil {
		*err = fmt.Errorf("%v", fault)
	}
}

// RecordAt checks each batch after that of the time index entry, as seglog does: only its CRC shows a damaged timestamp.
func (p *plainReader) RecordAt(time int64, r *work.Record) (err error) {
	defer catchFault(debug.SetPanicOnFault(true), &err)
	be, older := binary.BigEndian, int64(-1)
	if i := sort.Search(len(p.times)/12, func(i int) bool { return int64(be.Uint64(p.times[12*i:])) >= time }); i > 0 {
		older = int64(be.Uint32(p.times[12*i-4:]))
	}
	for rest := p.from(older); ; {
		batch := rest[:12+be.Uint32(rest[8:])]
		rest = rest[len(batch):]
		base, baseTime := int64(be.Uint64(batch)), int64(be.Uint64(batch[27:]))
		if base <= older {
			continue
		}
		if crc32.Checksum(batch[21:], castagnoli) != be.Uint32(batch[17:]) {
			return fmt.Errorf("the batch at offset %d has a wrong checksum", base)
		}
		if int64(be.Uint64(batch[35:])) < time {
			continue
		}
		for records := batch[61:]; ; {
			var record []byte
			record, records = sized(records)
			if delta, _ := varint(record[1:]); baseTime+delta >= time {
				p.copied = append(p.copied[:0], record...)
				decodePlain(p.copied, base, baseTime, r)
				return nil
			}
		}
	}
}

func decodePlain(record []byte, baseOffset, baseTime int64, r *work.Record) {
	timeDelta, record := varint(record[1:]) // after the attributes
	offsetDelta, record := varint(record)
	r.Offset, r.Time = baseOffset+offsetDelta, baseTime+timeDelta
	r.Key, record = sized(record)
	r.Value, _ = sized(record)
}

func varint(b []byte) (value int64, rest []byte) {
	value, n := binary.Varint(b)
	return value, b[n:]
}

// sized returns a field that begins with its length.
func sized(b []byte) (field, rest []byte) {
	n, b := varint(b)
	return b[:n], b[n:]
}

func openPlain(dir string) (work.Log, error) {
	if logs, err := filepath.Glob(filepath.Join(dir, "*.log")); err != nil || len(logs) != 1 {
		return nil, errors.Join(err, fmt.Errorf("%s has %d segments, want 1", dir, len(logs)))
	}
	first := filepath.Join(dir, "00000000000000000000")
	log, logErr := mapFile(first + ".log")
	index, indexErr := mapFile(first + ".index")
	times, timesErr := mapFile(first + ".timeindex")
	p := &plainReader{log: log, index: index, times: times}
	if err := errors.Join(logErr, indexErr, timesErr); err != nil {
		_ = p.Close() // it fails for the file that is not mapped
		return nil, err
	}
	return p, nil
}

func mapFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return syscall.Mmap(int(f.Fd()), 0, int(info.Size()), syscall.PROT_READ, syscall.MAP_SHARED)
}

func (p *plainReader) Reader() work.Reader {
	return &plainReader{log: p.log, index: p.index, times: p.times}
}

func (p *plainReader) Append([]work.Record) (int64, error) { return 0, errors.ErrUnsupported }

func (p *plainReader) Bounds() (first, next int64, err error) { return 0, 0, errors.ErrUnsupported }

func (p *plainReader) Close() error {
	return errors.Join(syscall.Munmap(p.log), syscall.Munmap(p.index), syscall.Munmap(p.times))
}
