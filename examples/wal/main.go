// Command wal keeps a sum in memory, and makes it durable with a write-ahead log and snapshots. A second log is a
// queue of jobs with one reader. Each line of the input is a number to add, and a job that reports the new sum.
//
//	seq 10 | go run ./examples/wal
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/seglog/seglog"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	wal, err := seglog.Open("wal-0", seglog.AppOptions())
	if err != nil {
		return err
	}
	defer wal.Close()
	jobs, err := seglog.Open("jobs-0", seglog.AppOptions())
	if err != nil {
		return err
	}
	defer jobs.Close()

	sum, err := replay(ctx, wal)
	if err != nil {
		return err
	}
	fmt.Printf("replayed from offset %d: the sum is %d\n", wal.Offsets().Start, sum)

	following, stop := context.WithCancelCause(ctx)
	go func() { stop(add(wal, jobs, sum)) }()
	if err := work(following, jobs, true); !errors.Is(err, context.Canceled) {
		return err
	}
	return work(ctx, jobs, false) // the input has ended
}

// add logs each change before it applies it.
func add(wal, jobs *seglog.Log, sum int) error {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		n, err := strconv.Atoi(lines.Text())
		if err != nil {
			return err
		}
		at, err := wal.Append([]seglog.Record{{Key: []byte("add"), Value: lines.Bytes()}}, nil)
		if err != nil {
			return err
		}
		sum += n
		if at.LastOffset-wal.Offsets().Start >= 4 { // often, so that you can watch it
			if err := snapshot(wal, sum); err != nil {
				return err
			}
		}
		if _, err := jobs.Append([]seglog.Record{{Value: fmt.Append(nil, "sum ", sum)}}, nil); err != nil {
			return err
		}
	}
	return lines.Err()
}

func snapshot(wal *seglog.Log, sum int) error {
	at, err := wal.Append([]seglog.Record{{Key: []byte("snapshot"), Value: fmt.Append(nil, sum)}}, nil)
	if err != nil {
		return err
	}
	return wal.DeleteBefore(at.BaseOffset)
}

func replay(ctx context.Context, wal *seglog.Log) (sum int, _ error) {
	for rec, err := range wal.Records(ctx, seglog.FromStart, nil) {
		if err != nil {
			return 0, err
		}
		n, err := strconv.Atoi(string(rec.Value))
		if err != nil {
			return 0, err
		}
		if string(rec.Key) == "snapshot" {
			sum = 0
		}
		sum += n
	}
	return sum, nil
}

// work does each job at least once.
func work(ctx context.Context, jobs *seglog.Log, follow bool) error {
	c := jobs.Cursor(&seglog.IterOptions{Follow: follow})
	defer c.Close()
	for c.Next(ctx) {
		job := c.Record()
		fmt.Printf("job %d: %s\n", job.Offset, job.Value)
		if err := jobs.DeleteBefore(job.Offset + 1); err != nil {
			return err
		}
	}
	return c.Err()
}
