package read_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
)

// fillToThirty appends until the log has the offsets below 30, ten in each segment.
func fillToThirty(l *seglog.Log) (err error) {
	for end := l.Offsets().End; end < 30 && err == nil; end++ {
		if end%10 == 0 {
			_, err = l.Roll()
		}
		if err == nil {
			_, err = l.Append([]seglog.Record{testkit.One(1, "value")}, nil)
		}
	}
	return err
}

// readOnce reads the whole log as another process would, and returns the first error.
func readOnce(t *testing.T, dir string) error {
	l, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer l.Close()
	for _, err := range l.Records(t.Context(), seglog.FromStart, nil) {
		if err != nil {
			return err
		}
	}
	return errors.Join(l.Hooks().Losses(false)...)
}

// verifyOnce returns the first damage that Verify finds as an ErrCorrupt.
func verifyOnce(t *testing.T, dir string, fsys seglog.FS) error {
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{FS: fsys, Jobs: 1})
	for _, p := range report.Problems {
		if p.Severity == seglog.Damage {
			return fmt.Errorf("%w: %+v", seglog.ErrCorrupt, p)
		}
	}
	return err
}

// openOnce returns the losses that a read-only open finds as an ErrCorrupt.
func openOnce(t *testing.T, dir string, fsys seglog.FS) error {
	l, err := seglog.Open(dir, seglog.Options{ReadOnly: true, FS: fsys})
	if err != nil {
		return err
	}
	defer func() { require.NoError(t, l.Close()) }()
	if losses := l.Hooks().Losses(true); len(losses) > 0 {
		return errors.Join(append(losses, seglog.ErrCorrupt)...)
	}
	return nil
}

func TestAReaderReportsALossBesideARunningWriter(t *testing.T) {
	remove := func(bases ...int64) func(string) {
		return func(dir string) {
			for _, base := range bases {
				require.NoError(t, vfs.OS.Remove(testkit.SegmentFile(dir, base, ".log"))) // after os.Remove, Windows may still list an open file
			}
		}
	}
	for name, lose := range map[string]func(dir string){
		"all segments":     remove(0, 10, 20),
		"the last two":     remove(10, 20),
		"the last segment": remove(20),
		"the last batch": func(dir string) {
			batches := testkit.BatchesOf(t, dir, 10)
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 20, ".log"), batches[9].Position))
		},
	} {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, idle %t", name, idle), func(t *testing.T) {
				dir := filepath.Join(t.TempDir(), "log")
				writer, err := seglog.Open(dir, seglog.Options{})
				require.NoError(t, err)
				require.NoError(t, fillToThirty(writer))
				testkit.WaitForRecoveryPoint(t, writer, 20)
				if idle {
					require.NoError(t, writer.Close())
					writer, err = seglog.Open(dir, seglog.Options{})
					require.NoError(t, err)
				}
				defer writer.Close()
				require.NoError(t, readOnce(t, dir))
				require.NoError(t, verifyOnce(t, dir, nil))
				lose(dir)
				require.ErrorIs(t, readOnce(t, dir), seglog.ErrCorrupt)
				require.ErrorIs(t, verifyOnce(t, dir, nil), seglog.ErrCorrupt)
			})
		}
	}
}

// The writer stops at one of its calls, and the reader begins. At one of the reader's calls, the writer finishes.
func TestAReaderTakesNoRemovalByTheWriterForALoss(t *testing.T) {
	effort.Slow(t)
	refill := func(cut func(*seglog.Log) error) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return errors.Join(cut(l), fillToThirty(l)) }
	}
	to := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.TruncateTo(offset) }
	}
	restart := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(offset) }
	}
	for name, change := range map[string]func(*seglog.Log) error{
		"truncate the last segment": to(25), "truncate two segments": to(5), "truncate all": to(0),
		"restart lower": restart(3), "restart higher": restart(50),
		"truncate and append": refill(to(15)), "restart and append": refill(restart(0)),
		"delete all": func(l *seglog.Log) error { return l.DeleteBefore(30) },
	} {
		for how, read := range map[string]reading{"open": openOnce, "verify": verifyOnce} {
			t.Run(name+", "+how, func(t *testing.T) {
				tries := 0
				for pause, paused := 1, true; paused && pause < 90; pause += effort.Size(9, 1) {
					for finish, reached := 1, true; reached; finish += effort.Size(7, 1) {
						var err error
						paused, reached, err = interleave(t, change, read, pause, finish)
						require.NotErrorIs(t, err, seglog.ErrCorrupt, "the writer's call %d, and the reader's call %d", pause, finish)
						tries++
					}
				}
				require.Greater(t, tries, 20)
			})
		}
	}
}

type reading func(t *testing.T, dir string, fsys seglog.FS) error

func interleave(t *testing.T, change func(*seglog.Log) error, read reading, pause, finish int) (paused, reached bool, err error) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	writes, reads := faultfs.New(disk.FS()), faultfs.New(disk.FS())
	writer, err := seglog.Open("log", seglog.Options{FS: writes, SegmentIndexBytes: 1 << 10, SegmentBytes: 1 << 16})
	require.NoError(t, err)
	require.NoError(t, fillToThirty(writer))
	testkit.Eventually(t, func() bool { // the writer's calls are then all those of the change
		state, err := disk.ReadFile("log/seglog.state")
		return err == nil && strings.Contains(string(state), "recovery-point 20\n")
	})

	stopped, resume, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var writerCalls, readerCalls atomic.Int64
	writes.Do(faultfs.Op(), func(faultfs.Call) error {
		if writerCalls.Add(1) == int64(pause) {
			close(stopped)
			<-resume
		}
		return nil
	})
	var changeErr error
	go func() {
		defer close(done)
		changeErr = change(writer)
	}()
	select {
	case <-stopped:
		paused = true
	case <-done:
	}
	finishWriter := sync.OnceFunc(func() {
		close(resume)
		<-done
	})
	reads.Do(faultfs.Op(), func(faultfs.Call) error {
		if readerCalls.Add(1) == int64(finish) {
			finishWriter()
		}
		return nil
	})
	err = read(t, "log", reads)
	reached = readerCalls.Load() >= int64(finish)
	finishWriter()
	require.NoError(t, changeErr)
	require.NoError(t, writer.Close())
	return paused, reached, err
}
