// Command cdcbuffer is a bounded buffer between a source of changes, its input, and a sink,
// the file sink.txt. The source waits while the buffer is full. Each change that was
// acknowledged reaches the sink exactly once, also after a crash.
//
//	seq 1000 | go run ./examples/cdcbuffer
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/seglog/seglog"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	opts := seglog.AppOptions()
	opts.MaxBytes = 128 << 10 // tiny, so that you can watch it fill
	buffer, err := seglog.Open("changes-0", opts)
	if err != nil {
		return err
	}
	defer buffer.Close()
	sink, err := os.OpenFile("sink.txt", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer sink.Close()
	next, err := resume(sink)
	if err != nil {
		return err
	}
	hold, err := buffer.Hold("sink", next, 0) // the buffer drops only what the hold has passed
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancelCause(context.Background())
	go func() { stop(capture(ctx, buffer)) }()
	if err := ship(ctx, buffer, hold, sink, true); !errors.Is(err, context.Canceled) {
		return err
	}
	return ship(context.Background(), buffer, hold, sink, false) // the input has ended
}

func capture(ctx context.Context, buffer *seglog.Log) error {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		at, err := buffer.AppendContext(ctx, []seglog.Record{{Value: lines.Bytes()}}, nil)
		if err != nil {
			return err
		}
		fmt.Println("buffered", at.BaseOffset)
	}
	return errors.Join(lines.Err(), buffer.Sync()) // also what a killed run has left
}

// ship reads only what is on disk, so that the sink is never ahead of the buffer.
func ship(ctx context.Context, buffer *seglog.Log, hold *seglog.Hold, sink *os.File, follow bool) error {
	for change, err := range buffer.Records(ctx, hold.Info().Offset, &seglog.IterOptions{Follow: follow, Durable: true}) {
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(sink, "%s\n", change.Value)
		if err := errors.Join(err, sink.Sync()); err != nil {
			return err
		}
		hold.Advance(change.Offset + 1)
	}
	return nil
}

// resume cuts a torn last line and returns the next offset: line n holds offset n. A database
// would store the offset in the same transaction as the change.
func resume(sink *os.File) (int64, error) {
	data, err := io.ReadAll(sink)
	if err != nil {
		return 0, err
	}
	end := int64(bytes.LastIndexByte(data, '\n') + 1)
	_, err = sink.Seek(end, io.SeekStart)
	return int64(bytes.Count(data, []byte("\n"))), errors.Join(err, sink.Truncate(end), sink.Sync())
}
