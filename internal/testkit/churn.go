package testkit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// Churn is a writer that keeps replacing the segments of its log by compacting it. It tracks the
// records that compaction must never remove. All its batches have the same size, so a position at
// which a batch starts in one file is also a batch boundary in every other file.
type Churn struct {
	Log *seglog.Log
	// Pack makes each Round also call Log.Pack.
	Pack bool

	doomed [][]string // for each segment, the keys that are still to be overwritten

	mu   sync.Mutex
	kept []int64
}

// churnRounds is the number of rounds in which each segment is rewritten. After half of these rounds,
// segments have shrunk enough to be merged with their neighbours.
const churnRounds = 5

// ChurnOptions are the options for the log of a Churn.
func ChurnOptions() seglog.Options {
	o := Compacted
	o.SegmentBytes, o.SegmentIndexBytes, o.IndexIntervalBytes, o.AheadBytes = 90*(churnRounds+1), 256, 100, -1
	return o
}

// NewChurn appends the given number of segments to l, which must have been opened with ChurnOptions.
func NewChurn(t testing.TB, l *seglog.Log, segments int) *Churn {
	c := &Churn{Log: l}
	require.NoError(t, c.add(segments))
	return c
}

// ChurnValue returns the value of the record at offset. A record that introduces a new key uses the
// same string as its key.
func ChurnValue(offset int64) string { return fmt.Sprintf("%08d", offset) }

func (c *Churn) put(key string, stays bool) error {
	offset := c.Log.Offsets().End
	_, err := c.Log.Append([]seglog.Record{{Timestamp: 1000 + offset, Key: []byte(key), Value: []byte(ChurnValue(offset))}}, nil)
	if err == nil && stays {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.kept = append(c.kept, offset)
	}
	return err
}

func (c *Churn) add(segments int) (err error) {
	for range segments {
		var doomed []string
		for i := range churnRounds + 1 {
			key, stays := ChurnValue(c.Log.Offsets().End), i == len(c.doomed)%(churnRounds+1)
			if err = errors.Join(err, c.put(key, stays)); !stays {
				doomed = append(doomed, key)
			}
		}
		_, rollErr := c.Log.Roll()
		c.doomed, err = append(c.doomed, doomed), errors.Join(err, rollErr)
	}
	return err
}

// Round adds a segment, overwrites one key of each segment, and compacts the log.
func (c *Churn) Round() error {
	err := c.add(1)
	for i, keys := range c.doomed {
		if len(keys) > 0 {
			c.doomed[i], err = keys[1:], errors.Join(err, c.put(keys[0], true))
		}
	}
	_, rollErr := c.Log.Roll()
	_, compactErr := c.Log.Compact(context.Background(), &seglog.CompactOptions{Full: true, MapBytes: 1 << 20})
	if err = errors.Join(err, rollErr, compactErr); err == nil && c.Pack {
		_, err = c.Log.Pack(context.Background(), nil)
	}
	return err
}

// Kept returns, in order, the offsets of the records written so far that compaction will never remove.
func (c *Churn) Kept() []int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.kept)
}

// Complete returns an error unless the offsets in `found` strictly increase and include every offset
// in `kept`.
func Complete(found, kept []int64) error {
	for i := 1; i < len(found); i++ {
		if found[i] <= found[i-1] {
			return fmt.Errorf("offset %d follows %d", found[i], found[i-1])
		}
	}
	var missing []int64
	for _, offset := range kept {
		if _, ok := slices.BinarySearch(found, offset); !ok {
			missing = append(missing, offset)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%d of %d records are missing: %v", len(missing), len(kept), missing)
	}
	return nil
}

// Lockstep runs a Churn continuously on a simulated disk whose directory listings are not atomic. It
// returns the Churn and a file system for one reader. Before each of the reader's file system calls,
// and between the pages of each listing, the writer performs a random number of operations, determined
// by seed. The test fails if the reader starves, that is, if it is still running after 150 rounds.
func Lockstep(t *testing.T, dir string, segments int, seed uint64) (*Churn, vfs.FS) {
	disk, opts := crashfs.New(crashfs.Options{}), ChurnOptions()
	writer := faultfs.New(disk)
	opts.FS = writer
	c := NewChurn(t, OpenLog(t, dir, opts), segments)
	c.Pack = seed%3 == 2

	// Each operation of the writer receives twice from the channel `turn`. The first receive shows
	// that the writer has reached the operation, and the second lets the operation run.
	turn, stop, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	wait := func() {
		for range 2 {
			select {
			case <-turn:
			case <-stop:
			}
		}
	}
	disk.OnOp(func(crashfs.Op) { wait() })
	// Reads take time too. They are all that compaction does to a segment that stays as it is.
	writer.Do(faultfs.Op(faultfs.Read, faultfs.Stat), func(faultfs.Call) error { wait(); return nil })
	go func() {
		defer close(ended)
		for round := 0; ; round++ {
			select {
			case <-stop:
				return
			default:
			}
			if err := c.Round(); err != nil || round == 150 {
				t.Errorf("the reader is still at work in round %d of the writer: %v", round, err)
				return
			}
		}
	}()
	t.Cleanup(func() { close(stop); <-ended })

	turn <- struct{}{}

	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 1))
	advance := func(most int) {
		mu.Lock()
		defer mu.Unlock()
		if random.IntN(200) == 0 { // simulate a long pause, as if the reader were descheduled
			most = 300
		}
		for range 2 * random.IntN(most+1) {
			select {
			case turn <- struct{}{}:
			case <-ended:
			}
		}
	}
	reader := faultfs.New(disk.InPages(8, seed, func() { advance(8) }))
	return c, reader.Do(faultfs.Op(), func(faultfs.Call) error { advance(1); return nil })
}
