package app

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// LineBuffer is the size of the buffer through which lines are read.
const LineBuffer = 64 << 10

// ErrLongLine is the error for a line that exceeds the limit of ReadLines.
var ErrLongLine = errors.New("the line is too long")

// lineReader reads lines of limited length.
type lineReader struct {
	r   *bufio.Reader
	max int64
}

func newLineReader(r io.Reader, maxLine int64) lineReader {
	return lineReader{bufio.NewReaderSize(r, LineBuffer), maxLine}
}

// next returns a newly allocated line without its newline. The last line may lack a newline.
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
			return bytes.Join(append(pieces, piece), nil), nil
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
	lines := make(chan InputLine, 256)
	go func() {
		defer close(lines)
		in := newLineReader(r, maxLine)
		for {
			text, err := in.next()
			if errors.Is(err, io.EOF) {
				return
			}
			line := InputLine{Text: text, Err: err}
			if len(text) > LineBuffer {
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
