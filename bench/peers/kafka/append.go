package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// WarmBytes of keys and values are in a log that only warms up. Kafka syncs a segment of
// 1 GiB when it is full, in the background: none gets there.
//
// The pages of that log are all that the timed one finds in use shortly before. A virtual machine may
// have returned the other free pages to its host, and gets them back at a fraction of any store's rate.
const WarmBytes = 256 << 20

// Append does "append" or "latency", and looks then whether the log, opened again, has
// what was appended. Its warm-up is on other logs, which are gone before the time begins,
// so that nobody writes them to the disk in it.
func (d *Driver) Append(r Request) (Result, error) {
	if err := d.warmUp(r); err != nil {
		return Result{}, err
	}
	r.Warmup = 0 // no more of it in the log that is timed
	return d.verified(r)
}

// verified does what appends, and then "verify". The memory is that from before it.
func (d *Driver) verified(r Request) (Result, error) {
	res, err := d.Do(r)
	if err != nil {
		return res, err
	}
	r.Op, r.Counts = "verify", res.Counts
	_, err = d.Do(r)
	return res, err
}

// warmUp takes four times as long as that of what reads: the paths of an append go on getting
// quicker for ten seconds.
func (d *Driver) warmUp(r Request) error {
	if r.Warmup <= 0 {
		return nil
	}
	until := time.Now().Add(time.Duration(4 * r.Warmup * 1e9))
	r.Dir, r.MaxBytes, r.Warmup = filepath.Join(filepath.Dir(r.Dir), "warm-0"), WarmBytes, 0
	for left := time.Until(until); left > 0; left = time.Until(until) {
		r.Seconds = left.Seconds()
		_, err := d.Do(r)
		if err := errors.Join(err, removeLog(r.Dir)); err != nil {
			return err
		}
	}
	syncAll()
	return nil
}

// removeLog removes a directory with a log that has just been closed. Another thread of
// Kafka's may still be writing a small file there, its checkpoint of leader epochs.
func removeLog(dir string) (err error) {
	for range 100 {
		if err = os.RemoveAll(dir); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

// kill has a JVM append, kills it when it has appended r.Records and some more and is in
// the middle of appending, and returns how many records had been acknowledged.
func (c *Classes) kill(ctx context.Context, r Request, more int64) (acked int64, err error) {
	d, err := c.Start(ctx)
	if err != nil {
		return 0, err
	}
	r.Op = "write"
	if err := d.send(r); err != nil {
		return 0, err
	}
	ended := make(chan string, 1)
	go func() {
		said, _ := d.out.ReadString('\n')
		ended <- said
	}()
	for acked < r.Records+more {
		select {
		case said := <-ended:
			return 0, fmt.Errorf("the writer ended by itself: %s: %w", said, errors.Join(d.Close(), ctx.Err()))
		case <-time.After(200 * time.Microsecond):
		}
		if acked, err = acknowledged(r.Dir); err != nil {
			return 0, errors.Join(err, d.Kill())
		}
	}
	if err := d.Kill(); err != nil {
		return 0, err
	}
	return acknowledged(r.Dir)
}

// acknowledged is the number in the file that the writer has mapped; it is 0 before.
func acknowledged(dir string) (int64, error) {
	b, err := os.ReadFile(dir + ".acknowledged")
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(b) < 8 {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return int64(binary.BigEndian.Uint64(b)), nil
}

// recover opens what a killed writer has left, and looks whether all is there. It returns
// how many acknowledged records are lost.
func (d *Driver) recover(r Request, acked int64) (res Result, lost int64, err error) {
	r.Op, r.Unclean = "open", true
	if res, err = d.Do(r); err != nil {
		return res, 0, err
	}
	r.Op, r.Counts = "verify", []int64{res.End}
	_, err = d.Do(r)
	return res, max(0, acked-res.End), err
}
