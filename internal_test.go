package seglog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/properties"
)

// A reader tries again while another process changes the damaged file, but not for ever.
func TestDamageInAFileThatChangesIsBelievedInTheEnd(t *testing.T) {
	l, err := Open(t.TempDir(), Options{AheadBytes: -1})
	require.NoError(t, err)
	defer l.Close()
	ro, err := Open(l.Dir(), Options{ReadOnly: true})
	require.NoError(t, err)
	defer ro.Close()

	reads := func(meanwhile func()) (n int) {
		require.ErrorIs(t, ro.retrying(func() error {
			n++
			meanwhile()
			return &CorruptionError{File: "00000000000000000000.log", Position: 10, Err: io.ErrUnexpectedEOF}
		}), ErrCorrupt)
		return n
	}
	require.Equal(t, 1+maxRetries, reads(func() {
		_, err := l.Append([]Record{{Value: []byte("value")}}, nil)
		require.NoError(t, err)
	}))
	require.Equal(t, 2, reads(func() {}), "once more, for the last append")
	require.Equal(t, 1, reads(func() {}))
}

// A field at zero has the default that the table names.
func TestDefaultsAreThoseOfTheTableOfSettings(t *testing.T) {
	o, err := DirOptionsFromProperties(DirOptions{}, nil)
	require.NoError(t, err)
	o, err = o.resolve()
	require.NoError(t, err)
	for _, s := range slices.Concat(properties.OfTopics().Rows, properties.OfDirs().Rows) {
		switch {
		case s.Log != "" && s.Default != properties.Null:
			assert.Equal(t, s.Default, s.Get(&o.Log, s.Log), s.Name)
		case s.Dir != "" && s.Default != "" && s.Origin != properties.Seglog:
			assert.Equal(t, s.Default, s.Get(&o, s.Dir), s.Name)
		}
	}
}

// FuzzOptionsFromProperties: never panics; what is refused leaves the options as they
// were and says why; what is accepted is accepted by Open too.
func FuzzOptionsFromProperties(f *testing.F) {
	for _, seed := range [][2]string{{"segment.bytes", "14"}, {"segment.jitter.ms", "9223372036854775807"},
		{"compression.zstd.level", "-131072"}, {"compression.lz4.level", "17"}, {"compression.gzip.level", "9"},
		{"retention.ms", "-1"}, {"cleanup.policy", "compact,delete"}, {"message.timestamp.after.max.ms", "0"}, {"x", ""}} {
		f.Add(seed[0], seed[1], "zstd")
		f.Add(seed[0], seed[1], "lz4")
		f.Add(seed[0], seed[1], "gzip")
	}
	f.Fuzz(func(t *testing.T, key, value, codec string) {
		base := Options{SegmentBytes: 1000}
		o, err := OptionsFromProperties(base, map[string]string{key: value, "compression.type": codec})
		if err != nil {
			require.ErrorIs(t, err, ErrOption)
			require.Equal(t, base, o)
			return
		}
		_, err = o.resolve()
		require.NoError(t, err)
	})
}

// stepContext calls one step for each call of Err. Retention calls Err after it has described a segment.
type stepContext struct {
	context.Context
	steps []func()
}

func (c *stepContext) Err() error {
	if len(c.steps) > 0 {
		c.steps[0]()
		c.steps = c.steps[1:]
	}
	return nil
}

// An append raises the size of the active segment before the log end. The test stops it between the two.
func TestRetentionKeepsARecordThatIsBeingAppended(t *testing.T) {
	old := []Record{{Timestamp: 1, Value: make([]byte, 100)}}
	for name, opts := range map[string]Options{"hold": {}, "high watermark": {Replicated: true}, "MaxBytes": {MaxBytes: 10_000}} {
		t.Run(name, func(t *testing.T) {
			opts.RetentionTime = time.Hour
			l, err := Open(t.TempDir(), opts)
			require.NoError(t, err)
			defer l.Close()
			l.append.Lock()
			l.append.beforeUnlock = func() {} // now appends, and nothing else, take the lock l.settled
			l.append.Unlock()
			_, err = l.Append(old, nil)
			require.NoError(t, err)
			_, err = l.Roll()
			require.NoError(t, err)
			if opts.Replicated {
				_, err = l.SetHighWatermark(1)
			} else {
				_, err = l.Hold("reader", 1, 0)
			}
			require.NoError(t, err)

			var appending sync.WaitGroup
			var appendErr error
			stopAnAppend := func() {
				l.settled.Lock()
				appending.Go(func() { _, appendErr = l.Append(old, nil) })
				for l.set().Active.End() == 0 {
					runtime.Gosched()
				}
			}
			ctx := &stepContext{t.Context(), []func(){stopAnAppend, l.settled.Unlock}}
			if opts.MaxBytes == 0 {
				_, err = l.ApplyRetention(ctx)
			} else {
				_, err = l.removePassed(ctx, 2*int(opts.MaxBytes))
			}
			appending.Wait()
			require.NoError(t, errors.Join(err, appendErr))
			require.Equal(t, Offsets{Start: 1, Durable: 2, End: 2}, l.Offsets())
		})
	}
}

func TestEmptyJournalRemovesEarlierBytesWhileAppendsContinue(t *testing.T) {
	root := t.TempDir()
	d, err := OpenDir(root, DirOptions{Journal: true, ManualMaintenance: true})
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.CreatePartitions("t", []int32{0, 1}, nil))
	l, err := d.Partition("t", 0)
	require.NoError(t, err)
	other, err := d.Partition("t", 1)
	require.NoError(t, err)
	journaled := func(value []byte) bool {
		files, _ := filepath.Glob(filepath.Join(root, "*", "*.journal"))
		return slices.ContainsFunc(files, func(name string) bool {
			content, _ := os.ReadFile(name)
			return bytes.Contains(content, value)
		})
	}

	ctx, stop := context.WithCancel(t.Context())
	var appending sync.WaitGroup
	defer appending.Wait()
	defer stop()
	appending.Go(func() {
		for ctx.Err() == nil {
			_, err := other.Append([]Record{{Value: []byte("other")}}, nil)
			assert.NoError(t, err)
		}
	})
	for round := range byte(5) {
		value := append([]byte("the value of round "), round)
		for range 3 {
			_, err := l.Append([]Record{{Value: value}}, nil)
			require.NoError(t, err)
		}
		require.True(t, journaled(value), "the journal is in use again")
		require.NoError(t, l.emptyJournal())
		require.False(t, journaled(value))
	}
}

// A look-up reads a record, and then its outcome. Retention between the two must not look like compaction.
func TestTheOutcomeOfARecordBelowTheLogStartIsOutOfRange(t *testing.T) {
	l, err := Open(t.TempDir(), Options{})
	require.NoError(t, err)
	defer l.Close()
	producer := Producer{ID: 1, Transactional: true}
	_, err = l.Append([]Record{{Value: []byte("aborted")}}, &AppendOptions{Producer: &producer})
	require.NoError(t, err)
	_, err = l.EndTransaction(producer, Abort, nil)
	require.NoError(t, err)
	_, err = l.Roll()
	require.NoError(t, err)
	_, err = l.Append([]Record{{Value: []byte("plain")}}, nil)
	require.NoError(t, err)
	require.ErrorIs(t, l.reader.Outcome(t.Context(), 0, math.MaxInt64), ErrAborted)

	require.NoError(t, l.DeleteBefore(2))
	_, err = l.ApplyRetention(t.Context())
	require.NoError(t, err)
	var outside *OffsetError
	require.ErrorAs(t, l.reader.Outcome(t.Context(), 0, math.MaxInt64), &outside)
	require.Equal(t, OffsetError{Offset: 0, Start: 2, End: 3}, *outside)
}
