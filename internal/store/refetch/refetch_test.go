package refetch

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
)

const logPath = "data/a-0"

// batches returns a batch for each offset in [first, next).
func batches(t *testing.T, first, next int64, value string) (data []byte) {
	for offset := first; offset < next; offset++ {
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: offset})
		require.NoError(t, b.AppendAt(offset, record.Record{Value: []byte(value)}))
		batch, err := b.Build()
		require.NoError(t, err)
		data = append(data, batch...)
	}
	return data
}

// fixture is a log and its equal copy. They have segments at 0 and 10, and end at 20. The log was killed.
type fixture struct {
	*testing.T
	disk     *crashfs.FS
	manifest manifest.File
	state    checkpoint.State // see survey
	end      int64
	store    *simstore.Store
	copy     *backup.Copy
}

func (f *fixture) write(name string, data []byte) {
	require.NoError(f, vfs.WriteFileAtomic(f.disk, path.Join(logPath, name), data))
}

func (f *fixture) ship(name string, data []byte) {
	key, size := fmt.Sprint("packs/", name), int64(len(data))
	f.store.Set(key, data)
	f.copy.Files[name] = backup.File{Size: size, Extents: []backup.Extent{{Object: key, Size: size, Of: size, CRC: crc32c.Sum(data)}}}
}

func (f *fixture) record(edits ...manifest.Edit) {
	f.manifest.Note(true, edits...)
	require.NoError(f, f.manifest.Flush())
}

func topicID(id byte) []byte {
	return checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: checkpoint.UUID{id}})
}

type (
	step  = func(*fixture)
	steps = []step
)

func newFixture(t *testing.T, steps steps) *fixture {
	f := &fixture{T: t, disk: crashfs.New(crashfs.Options{}), store: simstore.New(), end: 20}
	require.NoError(t, f.disk.MkdirAll(logPath, 0o755))
	f.write(layout.UntouchedName, nil)
	f.write("../"+partitionlist.FileName, nil)
	first := batches(t, 0, 10, "value")
	f.manifest.FS, f.manifest.Path = f.disk, path.Join(logPath, layout.ManifestName)
	f.record(manifest.Begin(1, false), manifest.List(manifest.Segment{End: 10, Next: 10, Size: int64(len(first))}))
	f.state = checkpoint.State{RecoveryPoint: 10, DurableEnd: 10, Manifest: 1}
	f.copy = &backup.Copy{Folder: backup.Folder{Log: &backup.Log{End: 20, Manifest: f.manifest.Manifest().ID, Change: 1}, Files: map[string]backup.File{}}}
	for name, data := range map[string][]byte{layout.LogName(0): first, layout.LogName(10): batches(t, 10, 20, "value"), layout.PartitionMetadataName: topicID(1)} {
		f.write(name, data)
		f.ship(name, data)
	}
	for _, step := range steps {
		step(f)
	}
	return f
}

// survey writes the state, and reads the log as an open does.
func (f *fixture) survey(dryRun bool) (*Log, logfiles.Segments) {
	files := checkpoint.StateFiles{FS: f.disk, Dir: logPath}
	require.NoError(f, files.Write(f.state))
	d := logfiles.New(f.disk, logPath, false)
	d.Ships = true
	found, err := d.Survey()
	require.NoError(f, err)
	return &Log{Ctx: f.Context(), Files: d, Store: backup.NewReader(f.store.Client(), time.Minute), Copy: f.copy, DryRun: dryRun}, found
}

// endsAt gives the last segment the shipped batches below `same`, and other ones from there to `end`.
func endsAt(same, end int64) step {
	return func(f *fixture) {
		f.write(layout.LogName(10), append(batches(f.T, 10, same, "value"), batches(f.T, same, end, "other")...))
		f.end = end
	}
}

func closedAt(end int64) step {
	return func(f *fixture) {
		f.state.RecoveryPoint, f.state.DurableEnd = end, end
		f.state.Clean = &checkpoint.CleanClose{EndOffset: end, Segment: 10, Size: int64(len(batches(f.T, 10, end, "value")))}
	}
}

func syncedTo(end int64) step {
	return func(f *fixture) { f.state.RecoveryPoint, f.state.DurableEnd = end, end }
}

func recorded(kind manifest.Op, from, to int64) step {
	return func(f *fixture) { f.record(f.manifest.Manifest().Change(kind, from, to)) }
}

func inCopy(change func(*backup.Log)) step { return func(f *fixture) { change(f.copy.Log) } }

func lose(names ...string) step {
	return func(f *fixture) {
		for _, name := range names {
			require.NoError(f, f.disk.Remove(path.Join(logPath, name)))
		}
	}
}

func resumed(f *fixture)       { f.record(f.manifest.Manifest().Resume(f.end, false)) }
func noCopy(f *fixture)        { f.copy = nil }
func laterChange(f *fixture)   { f.copy.Log.Change++ }
func otherManifest(f *fixture) { f.copy.Log.Manifest ^= 1 }
func otherTopic(f *fixture)    { f.write(layout.PartitionMetadataName, topicID(2)) }

func loseLast(f *fixture) {
	lose(layout.LogName(10))(f)
	f.end = 10
}

func TestCompare(t *testing.T) {
	for name, c := range map[string]struct {
		steps steps
		want  error
		from  int64 // of the conflict that Compare records; it ends with the copy
	}{
		"no copy":               {steps: steps{noCopy}},
		"equal":                 {},
		"longer":                {steps: steps{endsAt(20, 25)}},
		"a torn tail":           {steps: steps{endsAt(15, 15)}},
		"a lost segment":        {steps: steps{loseLast}},
		"truncated, appended":   {steps: steps{recorded(manifest.Truncated, 15, 1), endsAt(15, 25)}},
		"resumed, appended":     {steps: steps{resumed, endsAt(20, 25)}},
		"the manifest was lost": {steps: steps{lose(layout.ManifestName), endsAt(20, 25)}},

		"an older copy":                      {steps: steps{endsAt(15, 15), closedAt(15)}},
		"older, without a change":            {steps: steps{endsAt(15, 15), laterChange}},
		"older, resumed":                     {steps: steps{endsAt(15, 15), resumed}},
		"older, resumed, appended":           {steps{endsAt(15, 15), resumed, endsAt(15, 18)}, ErrConflict, 15},
		"older, resumed, as long again":      {steps{endsAt(15, 15), resumed, endsAt(15, 20)}, ErrConflict, 15},
		"older, resumed, longer":             {steps{endsAt(15, 15), resumed, endsAt(15, 25)}, ErrConflict, 15},
		"older than a truncation":            {steps{inCopy(func(l *backup.Log) { l.Change, l.Truncations = 2, 1 })}, ErrConflict, 20},
		"older than a compaction":            {steps{inCopy(func(l *backup.Log) { l.Change, l.FirstDirty = 2, 10 })}, ErrConflict, 20},
		"older, and ends below the start":    {steps{endsAt(15, 15), inCopy(func(l *backup.Log) { l.Start = 18 })}, ErrConflict, 15},
		"older than the offloading":          {steps{endsAt(15, 15), inCopy(func(l *backup.Log) { l.LocalStart = 10 })}, ErrConflict, 15},
		"a conflict stays until it is ended": {steps{recorded(manifest.Conflict, 12, 20)}, ErrConflict, 12},

		"another log, the same records": {steps: steps{otherManifest}},
		"another log, other records":    {steps{otherManifest, endsAt(10, 20)}, ErrConflict, 20},
		"rebuilt, other records":        {steps{lose(layout.ManifestName), endsAt(15, 18)}, ErrConflict, 18},
		"another topic":                 {steps: steps{otherManifest, otherTopic}, want: ErrOtherTopic},
		"another topic, rebuilt":        {steps: steps{lose(layout.ManifestName), otherTopic}, want: ErrOtherTopic},
		"the same log, another id":      {steps: steps{otherTopic}},
		"rebuilt, the id is lost":       {steps: steps{lose(layout.ManifestName, layout.PartitionMetadataName)}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.steps)
			l, found := f.survey(true)
			ops := f.disk.Ops()
			require.Equal(t, c.want, l.Compare(found, f.end))
			require.Equal(t, ops, f.disk.Ops(), "a dry run changes nothing")

			l, found = f.survey(false)
			require.ErrorIs(t, l.Compare(found, f.end), c.want)
			var conflicts []manifest.Range
			if c.want == ErrConflict {
				conflicts = []manifest.Range{{First: c.from, Next: 20}}
			}
			l, _ = f.survey(false)
			require.Equal(t, conflicts, l.Files.Manifest().Ranges(manifest.Conflict))
		})
	}
}

func TestWhenAFetchRewindsTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		steps steps
		at    int64 // 0 if clients are not reset
	}{
		"no copy":                         {steps{loseLast, noCopy}, 0},
		"intact":                          {nil, 0},
		"ahead of the copy":               {steps{endsAt(20, 25), closedAt(25)}, 0},
		"a crash has torn the tail":       {steps{endsAt(15, 15)}, 0},
		"truncated":                       {steps{recorded(manifest.Truncated, 15, 1), endsAt(15, 15), closedAt(15)}, 0},
		"synced records are lost":         {steps{syncedTo(18), endsAt(15, 15)}, 20},
		"the last segment, after a kill":  {steps{loseLast}, 20},
		"all segments, after a kill":      {steps{loseLast, lose(layout.LogName(0))}, 20},
		"the last segment, truncated":     {steps{recorded(manifest.Truncated, 15, 1), loseLast}, 15},
		"the last segment, after a close": {steps{closedAt(20), loseLast}, 0},
		"the tail, after a close":         {steps{closedAt(20), endsAt(15, 15)}, 0},
		"an older, closed copy":           {steps{endsAt(15, 15), closedAt(15)}, 20},
		"an older copy without a change":  {steps{endsAt(15, 15), laterChange}, 20},

		// The store cannot complete these, so the repair rewinds them.
		"synced beyond the copy": {steps{syncedTo(25), loseLast}, 0},
		"rolled beyond the copy": {steps{func(f *fixture) { f.record(manifest.List(manifest.Segment{Base: 10, End: 25, Next: 25, Size: 1})) }, loseLast}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.steps)
			for _, dryRun := range []bool{true, false} {
				l, found := f.survey(dryRun)
				require.NoError(t, l.rewind(found, f.end))
				require.Equal(t, c.at > 0, l.Rewound)
				rewinds, err := rewound.Ledger{FS: f.disk, Dir: "data"}.Pending()
				require.NoError(t, err)
				if dryRun || c.at == 0 {
					require.Empty(t, rewinds)
				} else {
					require.Len(t, rewinds, 1)
					want := rewound.Rewind{Log: "a-0", End: c.at, Epoch: backup.EpochsPerClaim, ID: rewinds[0].ID, Time: rewinds[0].Time}
					require.Equal(t, want, rewinds[0])
				}
			}
		})
	}
}
