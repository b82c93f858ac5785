package appending

import (
	"bytes"
	"context"
	"iter"
	"runtime"
	"sync"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
)

// This file turns a block of lines into records.

// blockParser yields a record or an error for each line of a block, which it may overwrite. A record is valid until the
// next one. The call may come while an earlier block is iterated over.
type blockParser func(block []byte) iter.Seq2[*record.Record, error]

// parsedBlock is a block of the input, or an error.
type parsedBlock struct {
	app.InputLine
	records iter.Seq2[*record.Record, error]
}

// parseAhead calls `parse` some blocks before the receiver needs them, until ctx ends.
func parseAhead(ctx context.Context, blocks <-chan app.InputLine, parse blockParser) <-chan parsedBlock {
	parsed := make(chan parsedBlock, min(2*runtime.GOMAXPROCS(0), 8))
	go func() {
		defer close(parsed)
		for block := range blocks {
			select {
			case parsed <- parsedBlock{block, parse(block.Text)}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return parsed
}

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

// jsonLine is what can be decoded from a line of JSON input without the clock and the schemas.
type jsonLine struct {
	record  record.Record
	timed   bool          // the line has a time
	decoded *decodedParts // nil if no schema is involved
	err     error
}

type decodedParts struct {
	key   decodedKey
	value decodedValue
}

var linePool = sync.Pool{New: func() any { return new([]jsonLine) }}

// jsonLines is the blockParser for JSON. Decoding takes most of the time of an append, so each block has a goroutine.
func (p *lineParser) jsonLines(block []byte) iter.Seq2[*record.Record, error] {
	lines := linePool.Get().(*[]jsonLine)
	var decoding sync.WaitGroup
	decoding.Go(func() {
		var in jsonRecord
		for text := range bytes.SplitSeq(block, []byte("\n")) {
			*lines = append(*lines, jsonLine{})
			l := &(*lines)[len(*lines)-1]
			l.err = l.decode(text, &in, p.key != nil, p.value != nil)
		}
	})
	return func(yield func(*record.Record, error) bool) {
		decoding.Wait()
		defer func() {
			clear(*lines) // they point into the block
			*lines = (*lines)[:0]
			linePool.Put(lines)
		}()
		for i := range *lines {
			l := &(*lines)[i]
			if l.err == nil && !l.timed { // a search by time would skip a record without one
				l.record.Timestamp = p.now().UnixMilli()
			}
			if l.err == nil && l.decoded != nil {
				l.record, l.err = p.encodeDecoded(l.record, l.decoded.key, l.decoded.value)
			} else if l.err == nil {
				l.record, l.err = p.encode(l.record)
			}
			if !yield(&l.record, l.err) {
				return
			}
		}
	}
}
