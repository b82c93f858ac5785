package appending

import (
	"bytes"
	"iter"
	"runtime"
	"slices"
	"sync"

	"github.com/seglog/seglog/record"
)

// This file turns a block of lines into records.

// blockParser yields a record or an error for each line of a block. A record is valid until the next one.
type blockParser func(block []byte) iter.Seq2[*record.Record, error]

func lineByLine(parse func([]byte) (record.Record, error)) blockParser {
	var r record.Record
	return func(block []byte) iter.Seq2[*record.Record, error] {
		return func(yield func(*record.Record, error) bool) {
			for line := range bytes.SplitSeq(block, []byte("\n")) {
				var err error
				if r, err = parse(line); !yield(&r, err) {
					return
				}
			}
		}
	}
}

// jsonLine is a line of JSON input, and what can be decoded from it without the clock and the schemas.
type jsonLine struct {
	text                     []byte
	encodesKey, encodesValue bool // a schema will encode that part

	record record.Record
	timed  bool // the line has a time
	key    decodedKey
	value  decodedValue
	err    error
}

// minShare is the fewest lines that are worth a goroutine.
const minShare = 32

// jsonLines is the blockParser for JSON. Decoding takes most of the time of an append, so it uses all processors.
func (p *lineParser) jsonLines(block []byte) iter.Seq2[*record.Record, error] {
	lines := p.decoded[:0]
	for text := range bytes.SplitSeq(block, []byte("\n")) {
		lines = append(lines, jsonLine{text: text, encodesKey: p.key != nil, encodesValue: p.value != nil})
	}
	p.decoded = lines
	var decoding sync.WaitGroup
	for share := range slices.Chunk(lines, max(minShare, 1+len(lines)/runtime.GOMAXPROCS(0))) {
		decoding.Go(func() {
			var in jsonRecord
			for i := range share {
				share[i].err = share[i].decode(&in)
			}
		})
	}
	decoding.Wait()
	return func(yield func(*record.Record, error) bool) {
		defer clear(lines) // they point into the block
		for i := range lines {
			l := &lines[i]
			if l.err == nil && !l.timed { // a search by time would skip a record without one
				l.record.Timestamp = p.now().UnixMilli()
			}
			if l.err == nil {
				l.record, l.err = p.encodeDecoded(l.record, l.key, l.value)
			}
			if !yield(&l.record, l.err) {
				return
			}
		}
	}
}
