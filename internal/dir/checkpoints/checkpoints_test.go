package checkpoints_test

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// lines has the offset of orders-0 in each file, in the order of the kinds.
type lines [4]int64

const unlisted = -1

var names = [4]string{layout.RecoveryPointName, layout.LogStartName, layout.HighWatermarkName, layout.CleanerOffsetName}

type log struct{ recoveryPoint, start, firstBase, highWatermark, firstDirty int64 }

func (l *log) FirstBase() int64     { return l.firstBase }
func (l *log) HighWatermark() int64 { return l.highWatermark }

func (l *log) StoredState() checkpoint.State {
	return checkpoint.State{RecoveryPoint: l.recoveryPoint, LogStartOffset: l.start, FirstDirty: l.firstDirty}
}

// store writes the files. They also list a partition that the directory does not have.
func store(t *testing.T, dir string, offsets lines) {
	for kind, offset := range offsets {
		entries := []checkpoint.OffsetEntry{{Topic: "elsewhere", Offset: 1}}
		if offset != unlisted {
			entries = append(entries, checkpoint.OffsetEntry{Topic: "orders", Offset: offset})
		}
		require.NoError(t, checkpoint.WriteOffsets(vfs.OS, filepath.Join(dir, names[kind]), entries))
	}
}

func stored(t *testing.T, dir, topic string) lines {
	offsets := lines{unlisted, unlisted, unlisted, unlisted}
	for kind, name := range names {
		entries, problems, err := checkpoint.ReadOffsets(vfs.OS, filepath.Join(dir, name))
		require.NoError(t, err)
		require.Empty(t, problems)
		for _, e := range entries {
			if e.Topic == topic {
				offsets[kind] = e.Offset
			}
		}
	}
	return offsets
}

func open(t *testing.T, dir string, readOnly bool, l *log) (*checkpoints.Files, *checkpoints.Partition, []error) {
	p := checkpoints.NewPartition("orders", 0, func() checkpoints.Log {
		if l == nil {
			return nil
		}
		return l
	})
	c := checkpoints.New(vfs.OS, dir, readOnly, slices.Values([]*checkpoints.Partition{p}))
	findings, err := c.Read()
	require.NoError(t, err)
	c.Fill(p)
	return c, p, findings
}

func writeAll(c *checkpoints.Files, _ *checkpoints.Partition) error {
	for kind := range names {
		if err := c.Write(checkpoints.Kind(kind)); err != nil {
			return err
		}
	}
	return nil
}

func TestWhatTheFilesList(t *testing.T) {
	type change = func(*checkpoints.Files, *checkpoints.Partition) error
	lowerEnd := func(c *checkpoints.Files, p *checkpoints.Partition) error { return c.LowerEnd(p, 25, 25) }
	lowerStart := func(c *checkpoints.Files, p *checkpoints.Partition) error { return c.LowerStart(p, 5) }
	forget := func(c *checkpoints.Files, p *checkpoints.Partition) error {
		return c.Forget([]*checkpoints.Partition{p})
	}
	none := lines{unlisted, unlisted, unlisted, unlisted}
	before := lines{50, 10, 60, 30}
	for _, tt := range []struct {
		name    string
		before  lines
		log     *log
		changes []change
		want    lines
	}{
		{"a log that was never opened keeps its lines", before, nil, []change{writeAll}, before},
		{"and gets no new ones", none, nil, []change{writeAll}, none},
		{"an opened log replaces them", before, &log{70, 15, 0, 80, 40}, []change{writeAll}, lines{70, 15, 80, 40}},
		{"a start at a segment's base is not listed", before, &log{70, 15, 15, 80, 40}, []change{writeAll}, lines{70, unlisted, 80, 40}},
		{"a log that was never compacted has no cleaner line", none, &log{}, []change{writeAll}, lines{0, unlisted, 0, unlisted}},
		{"a cleaner line stays at zero", before, &log{}, []change{writeAll}, lines{0, unlisted, 0, 0}},
		{"a truncation lowers two files", before, &log{70, 10, 0, 80, 40}, []change{lowerEnd}, lines{25, 10, 60, 25}},
		{"and raises none", lines{20, 10, 60, 15}, &log{70, 10, 0, 80, 40}, []change{lowerEnd}, lines{20, 10, 60, 15}},
		{"the start is lowered by itself", before, &log{70, 10, 0, 80, 40}, []change{lowerStart}, lines{50, 5, 60, 30}},
		{"a truncation during the first open lasts", before, nil, []change{lowerEnd, lowerStart, writeAll}, lines{25, 5, 60, 25}},
		{"a partition is forgotten although the directory has it", before, &log{70, 15, 0, 80, 40}, []change{forget}, none},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			store(t, dir, tt.before)
			c, p, _ := open(t, dir, false, tt.log)
			for _, change := range tt.changes {
				require.NoError(t, change(c, p))
			}
			require.Equal(t, tt.want, stored(t, dir, "orders"))
		})
	}
}

func TestAWriteDropsThePartitionsOfOtherDirectories(t *testing.T) {
	dir := t.TempDir()
	store(t, dir, lines{50, 10, 60, 30})
	c, _, _ := open(t, dir, false, nil)
	require.NoError(t, c.Write(checkpoints.LogStart))
	require.Equal(t, lines{1, unlisted, 1, 1}, stored(t, dir, "elsewhere"))
}

func TestOnlyAReaderSeesTheChangesOfAnotherProcess(t *testing.T) {
	for readOnly, want := range map[bool]checkpoint.State{
		false: {RecoveryPoint: 50, LogStartOffset: 10, FirstDirty: 30},
		true:  {RecoveryPoint: 500, LogStartOffset: 100, FirstDirty: 300},
	} {
		dir := t.TempDir()
		store(t, dir, lines{50, 10, 60, 30})
		c, p, _ := open(t, dir, readOnly, nil)
		store(t, dir, lines{500, 100, 600, 300})
		require.Equal(t, want, c.State(p))
		require.EqualValues(t, 60, p.CheckpointedHighWatermark())
	}
}

func TestMissingAndDamagedFiles(t *testing.T) {
	dir := t.TempDir()
	c, p, findings := open(t, dir, true, nil)
	require.Empty(t, findings)
	require.Equal(t, checkpoint.State{RecoveryPoint: math.MaxInt64}, c.State(p))
	require.NoFileExists(t, filepath.Join(dir, names[0]), "a reader creates nothing")

	store(t, dir, lines{50, 10, 60, 30})
	require.NoError(t, os.Remove(filepath.Join(dir, layout.CleanerOffsetName)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, layout.HighWatermarkName), []byte("nonsense\n"), 0o644))
	c, p, findings = open(t, dir, false, nil)
	require.Len(t, findings, 1)
	require.ErrorIs(t, findings[0], checkpoint.ErrCorrupt)
	require.NoError(t, writeAll(c, p))
	require.Equal(t, lines{50, 10, unlisted, 0}, stored(t, dir, "orders"), "any log may have been compacted")
}
