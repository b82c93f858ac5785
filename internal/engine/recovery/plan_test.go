package recovery

import (
	"errors"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

const logPath = "data/a-0"

var (
	errOverlap    = errors.New("overlap")
	errMissingEnd = errors.New("missing end")
)

// logFile is a .log file with one batch for each offset in [base, end).
type logFile struct {
	base, end int64
	torn      bool // the first bytes of one more batch follow
}

func (f logFile) bytes(t *testing.T) (data []byte) {
	for offset := f.base; offset <= f.end; offset++ {
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: offset})
		require.NoError(t, b.AppendAt(offset, record.Record{Value: []byte("value")}))
		batch, err := b.Build()
		require.NoError(t, err)
		switch {
		case offset < f.end:
			data = append(data, batch...)
		case f.torn:
			data = append(data, batch[:20]...)
		}
	}
	return data
}

// crashed returns a log that seglog has written last, with the given files and state.
func crashed(t *testing.T, files []logFile, state checkpoint.State) (*Log, []*segment.Segment) {
	disk := crashfs.New(crashfs.Options{})
	require.NoError(t, disk.MkdirAll(logPath, 0o755))
	require.NoError(t, vfs.WriteFileAtomic(disk, path.Join(logPath, layout.UntouchedName), nil))
	var segments []*segment.Segment
	for _, f := range files {
		require.NoError(t, vfs.WriteFileAtomic(disk, path.Join(logPath, layout.LogName(f.base)), f.bytes(t)))
		segments = append(segments, segment.Open(logPath, f.base, segment.Options{FS: disk}))
	}
	stateFiles := checkpoint.StateFiles{FS: disk, Dir: logPath}
	require.NoError(t, stateFiles.Write(state))
	dir := logfiles.New(disk, logPath, false)
	_, err := dir.Survey()
	require.NoError(t, err)
	require.False(t, dir.Foreign())
	return &Log{
		Files: dir, ForgetEpochs: func() {}, NoteEpoch: func(int32, int64, int64) {},
		Overlap:    func(_, _, _ int64) error { return errOverlap },
		MissingEnd: func(string, int64, int64) error { return errMissingEnd },
	}, segments
}

func TestWhereALogEndsAfterACrash(t *testing.T) {
	whole := []logFile{{0, 10, false}, {10, 20, false}, {20, 30, false}}
	gap := []logFile{{0, 10, false}, {10, 15, false}, {20, 30, false}}
	tornTail := []logFile{{0, 10, false}, {10, 15, true}}
	for name, c := range map[string]struct {
		files     []logFile
		state     checkpoint.State
		gapsBelow int64
		refuseCut bool

		first int // the first segment that is read
		end   int64
		err   error
	}{
		"an intact log":                                 {files: whole, end: 30},
		"reading starts at the recovery point":          {files: whole, state: checkpoint.State{RecoveryPoint: 19}, first: 1, end: 30},
		"a recovery point at a base offset":             {files: whole, state: checkpoint.State{RecoveryPoint: 20}, first: 2, end: 30},
		"a torn tail":                                   {files: tornTail, end: 15},
		"a torn tail strands no batch":                  {files: tornTail, refuseCut: true, end: 15},
		"torn bytes between adjacent offsets":           {files: []logFile{{0, 10, true}, {10, 20, false}}, refuseCut: true, end: 20},
		"a gap ends the log":                            {files: gap, end: 15},
		"a gap strands batches":                         {files: gap, refuseCut: true, err: segment.ErrCorrupt},
		"a gap before an empty segment strands none":    {files: []logFile{{0, 5, false}, {10, 10, false}}, refuseCut: true, end: 5},
		"a gap that compaction has left":                {files: gap, gapsBelow: 20, end: 30},
		"a gap just above those of compaction":          {files: gap, gapsBelow: 19, end: 15},
		"damage before a gap that compaction has left":  {files: []logFile{{0, 5, true}, {10, 20, false}}, gapsBelow: 10, end: 5},
		"segments overlap":                              {files: []logFile{{0, 11, false}, {10, 20, false}}, err: errOverlap},
		"the log ends at its durable end":               {files: whole, state: checkpoint.State{DurableEnd: 30}, end: 30},
		"the log ends before its durable end":           {files: whole, state: checkpoint.State{DurableEnd: 31}, err: errMissingEnd},
		"a gap below the durable end":                   {files: gap, state: checkpoint.State{DurableEnd: 16}, err: errMissingEnd},
		"the absent offsets are below the start offset": {files: whole, state: checkpoint.State{DurableEnd: 31, LogStartOffset: 31}, end: 30},
	} {
		t.Run(name, func(t *testing.T) {
			l, segments := crashed(t, c.files, c.state)
			l.RefuseCut, l.Files.GapsBelow = c.refuseCut, c.gapsBelow
			p, err := l.Plan(segments)
			require.ErrorIs(t, err, c.err)
			if c.err == nil {
				require.Equal(t, c.first, p.First)
				require.Equal(t, c.end, segments[p.First+len(p.Segments)-1].NextOffset())
			}
			for _, f := range c.files {
				data, err := vfs.ReadFile(l.Files.FS, path.Join(logPath, layout.LogName(f.base)), 1<<20)
				require.NoError(t, err)
				require.Equal(t, string(f.bytes(t)), string(data), "a plan changes no record")
			}
		})
	}
}
