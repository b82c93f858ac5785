package app

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
)

// LineBuffer is the size of the buffer through which lines are read.
const LineBuffer = 64 << 10

// ErrLongLine is the error for a line that exceeds the limit of ReadLines.
var ErrLongLine = errors.New("the line is too long")

// Ctrl-C also ends the writer of a pipe, whose output may then stop within a line. That end of the input can be seen
// before the signal. So a last line without a newline waits for an interrupt: as long as the input has taken, which
// does not delay a short one, and signalDelay at most.
const signalDelay = 200 * time.Millisecond

// lineReader reads lines of limited length.
type lineReader struct {
	r   *bufio.Reader
	max int64
	// ahead is how many bytes of further lines next may add. It is at most max, so none of them is too long.
	ahead int
}

// next returns a newly allocated line without its newline. It adds the whole lines that have already
// arrived, within l.ahead bytes. A last line that lacks a newline comes with io.EOF.
func (l lineReader) next() ([]byte, error) {
	var pieces [][]byte
	for size := int64(0); ; {
		piece, err := l.r.ReadSlice('\n')
		piece = bytes.TrimSuffix(piece, []byte("\n"))
		size += int64(len(piece))
		switch {
		case size > l.max:
			return nil, fmt.Errorf("%w: the limit is %s", ErrLongLine, SizeText(l.max))
		case errors.Is(err, bufio.ErrBufferFull):
			pieces = append(pieces, bytes.Clone(piece))
		case err == nil, errors.Is(err, io.EOF) && size > 0:
			more, _ := l.r.Peek(min(l.r.Buffered(), l.ahead)) // these calls read nothing, so piece stays valid
			pieces = append(pieces, piece)
			if end := bytes.LastIndexByte(more, '\n'); end >= 0 {
				pieces = append(pieces, []byte("\n"), more[:end])
				_, _ = l.r.Discard(end + 1)
			}
			return bytes.Join(pieces, nil), err
		default:
			return nil, err
		}
	}
}

// InputLine is a line of stdin without its newline, or a read error.
type InputLine struct {
	Text []byte
	Err  error
	// Taken is non-nil for a long line. Reading pauses until the receiver closes it, which bounds
	// memory.
	Taken chan struct{}
}

// ReadLines reads lines in a goroutine, so that the receiver can be interrupted while it waits. A read
// that is blocked at that moment stays blocked until the process exits.
func ReadLines(ctx context.Context, r io.Reader, maxLine int64) <-chan InputLine {
	return lineReader{bufio.NewReaderSize(r, LineBuffer), maxLine, 0}.start(ctx, 256)
}

// ReadBlocks is ReadLines for much input. Each Text has one or more lines, with a newline between them. A line
// never waits for later ones.
func ReadBlocks(ctx context.Context, r io.Reader, maxLine int64) <-chan InputLine {
	return lineReader{bufio.NewReaderSize(r, LineBuffer), maxLine, int(min(maxLine, LineBuffer))}.start(ctx, 16)
}

func (l lineReader) start(ctx context.Context, queue int) <-chan InputLine {
	lines := make(chan InputLine, queue)
	go func() {
		defer close(lines)
		for began := time.Now(); ; {
			text, err := l.next()
			if errors.Is(err, io.EOF) {
				if len(text) == 0 || waiting.Sleep(ctx, min(time.Since(began), signalDelay)) != nil {
					return
				}
				err = nil
			}
			line := InputLine{Text: text, Err: err}
			if len(text) > LineBuffer+l.ahead {
				line.Taken = make(chan struct{})
			}
			select {
			case lines <- line:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
			if line.Taken != nil {
				select {
				case <-line.Taken:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	return lines
}

// Confirm prompts on the terminal and returns an error unless the answer is yes.
func (a *App) Confirm(ctx context.Context, question, otherwise string) error {
	fmt.Fprintf(a.StderrAfterOut(), "%s [y/N] ", question)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	select {
	case line := <-ReadLines(ctx, a.Stdin, 1<<10):
		if answer := strings.ToLower(strings.TrimSpace(string(line.Text))); answer == "y" || answer == "yes" {
			return nil
		}
		return errors.New("not confirmed: " + otherwise)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
