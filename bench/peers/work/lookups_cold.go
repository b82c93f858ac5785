package work

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// This file has the reads of a log file that is not in the page cache. The indexes are. In the column of the plain reader
// is the time of the disk alone.

// coldLookups is how many look-ups are timed. They are too few to warm the log.
const coldLookups = 500

// coldLog drops the log's only segment from the page cache, and returns its path.
func (t *task) coldLog() (string, error) {
	logs, err := filepath.Glob(filepath.Join(t.Dir, "*.log"))
	if err != nil || len(logs) != 1 {
		return "", errors.Join(err, fmt.Errorf("%s has %d segments, want 1", t.Dir, len(logs)))
	}
	return logs[0], Evict(logs[0])
}

// coldPoint returns a workload that measures look-ups of random records, or one read of a batch for each.
func coldPoint(lookUp func(*task, Log) (func(int64) error, error)) func(*task) error {
	return func(t *task) error {
		path, err := t.coldLog()
		if err != nil {
			return err
		}
		if t.spec.Name == PlainReader {
			job := t.Job
			job.Dir = path
			t.figures["ns/op"], err = diskRead(job, int64(t.Batch*bytesPerRecord+batchHeader))
			return err
		}
		return t.reading(func(l Log) error {
			one, err := lookUp(t, l)
			if err != nil {
				return err
			}
			ops, took, err := repeat(unlimited, coldLookups, one)
			t.figures["ns/op"] = float64(took) / float64(ops)
			return err
		})
	}
}

const batchHeader = 61

// randomGet returns a checked get of a random record.
func randomGet(t *task, l Log) (func(int64) error, error) {
	g, err := lacks[Getter](l)
	if err != nil {
		return nil, err
	}
	reader := g.Reader()
	var r Record
	return func(int64) error {
		offset := t.random.Int64N(t.Records)
		if err := reader.Get(offset, &r); err != nil {
			return err
		}
		return t.source.Check(&r, offset)
	}, nil
}

// coldPass returns a workload that measures one pass over the whole log, or one sequential read of its file.
func coldPass(pass func(*task, Log) error) func(*task) error {
	return func(t *task) error {
		path, err := t.coldLog()
		if err == nil { // a virtual machine gets memory faster that it has just used, so both sides begin with such memory
			err = errors.Join(readThrough(path), Evict(path))
		}
		if err != nil {
			return err
		}
		timed := func(f func() error) error {
			start := time.Now()
			err := f()
			t.figures["ns/op"] = float64(time.Since(start))
			return err
		}
		if t.spec.Name == PlainReader {
			return timed(func() error { return readThrough(path) })
		}
		return t.reading(func(l Log) error { return timed(func() error { return pass(t, l) }) })
	}
}

func readThrough(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for buf := make([]byte, 256<<10); err == nil; {
		_, err = f.Read(buf)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func countAll(t *task, l Log) error { return t.count(l, 0) }

func stepBackThroughAll(t *task, l Log) error {
	s, err := lacks[Stepper](l)
	if err != nil {
		return err
	}
	c, err := s.Cursor()
	if err != nil {
		return err
	}
	var r Record
	err = c.SeekTo(t.Records-1, &r)
	for offset := t.Records - 1; err == nil; offset-- {
		if err = t.source.Check(&r, offset); err != nil || offset == 0 {
			break
		}
		err = c.Prev(&r)
	}
	return errors.Join(err, c.Close())
}
