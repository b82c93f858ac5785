package logfiles

import (
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
)

const logPath = "data/a-0"

// spans returns a range for each two offsets.
func spans(offsets ...int64) (all []manifest.Range) {
	for pair := range slices.Chunk(offsets, 2) {
		all = append(all, manifest.Range{First: pair[0], Next: pair[1]})
	}
	return all
}

func batchAt(t *testing.T, offset int64, value string) []byte {
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: offset})
	require.NoError(t, b.AppendAt(offset, record.Record{Value: []byte(value)}))
	batch, err := b.Build()
	require.NoError(t, err)
	return batch
}

// fixture is a cleanly closed log with segments at 0, 10, 20 and 30, which ends at 40. Each batch has one record.
type fixture struct {
	*testing.T
	disk      *crashfs.FS
	manifest  manifest.File
	state     checkpoint.State // see survey
	ships     bool
	compacted bool
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, disk: crashfs.New(crashfs.Options{})}
	require.NoError(t, f.disk.MkdirAll(logPath, 0o755))
	f.write(layout.UntouchedName, nil)
	f.manifest.FS, f.manifest.Path = f.disk, path.Join(logPath, layout.ManifestName)
	f.record(manifest.Begin(1, false))
	for base := int64(0); base < 30; base += 10 {
		f.record(manifest.List(manifest.Segment{Base: base, End: base + 10, Next: base + 10, Size: f.segment(base, base+10, "value")}))
	}
	f.state = checkpoint.State{RecoveryPoint: 40, DurableEnd: 40, Manifest: 1, Clean: &checkpoint.CleanClose{EndOffset: 40, Segment: 30, Size: f.segment(30, 40, "value")}}
	return f
}

func (f *fixture) write(name string, data []byte) {
	require.NoError(f, vfs.WriteFileAtomic(f.disk, path.Join(logPath, name), data))
}

func (f *fixture) remove(names ...string) {
	for _, name := range names {
		require.NoError(f, f.disk.Remove(path.Join(logPath, name)))
	}
}

func (f *fixture) record(edits ...manifest.Edit) {
	f.manifest.Note(true, edits...)
	require.NoError(f, f.manifest.Flush())
}

// segment writes a .log file with the offsets [base, end), and returns its size.
func (f *fixture) segment(base, end int64, value string) int64 {
	var data []byte
	for offset := base; offset < end; offset++ {
		data = append(data, batchAt(f.T, offset, value)...)
	}
	f.write(layout.LogName(base), data)
	return int64(len(data))
}

// survey writes the state, unless it is zero, and checks the log as a writer does.
func (f *fixture) survey() *Dir {
	if f.state != (checkpoint.State{}) {
		files := checkpoint.StateFiles{FS: f.disk, Dir: logPath}
		require.NoError(f, files.Write(f.state))
	}
	d := New(f.disk, logPath, false)
	d.Ships = f.ships
	d.Compacted = f.compacted
	ops := f.disk.Ops()
	_, err := d.Survey()
	require.NoError(f, err)
	require.Equal(f, ops, f.disk.Ops(), "no file changes")
	return d
}

type (
	step  = func(*fixture)
	steps = []step
)

func lose(bases ...int64) step {
	return func(f *fixture) {
		for _, base := range bases {
			f.remove(layout.LogName(base))
		}
	}
}

func endSegment(base, end int64) step             { return func(f *fixture) { f.segment(base, end, "value") } }
func recorded(edits ...manifest.Edit) step        { return func(f *fixture) { f.record(edits...) } }
func inState(change func(*checkpoint.State)) step { return func(f *fixture) { change(&f.state) } }
func leaveIndex(base int64) step {
	return func(f *fixture) { f.write(layout.LogName(base)[:20]+".index", nil) }
}

func killed(f *fixture)       { f.state.Clean, f.state.RecoveryPoint, f.state.DurableEnd = nil, 30, 30 }
func ships(f *fixture)        { f.ships = true }
func loseState(f *fixture)    { f.state = checkpoint.State{} }
func loseManifest(f *fixture) { f.remove(layout.ManifestName) }

// compact removes the offsets 5 to 19. swapped says whether the files show that yet, and noted whether the manifest does.
func compact(swapped, noted bool) step {
	return func(f *fixture) {
		size := 5 * int64(len(batchAt(f.T, 0, "value")))
		f.record(manifest.Swap(manifest.Segment{End: 5, Next: 20, Size: size}), f.manifest.Manifest().Change(manifest.Rewritten, 0, 20))
		if swapped {
			f.segment(0, 5, "value")
			f.remove(layout.LogName(10))
		}
		if noted {
			f.record(manifest.Swapped(swapped))
			f.state.Manifest, f.state.KnownGaps, f.state.FirstDirty = 2, 20, 20
		}
	}
}

// rewritten gives a segment the kind of time that a cleaner sets.
func rewritten(base int64) step {
	return func(f *fixture) {
		require.NoError(f, f.disk.SetModTime(path.Join(logPath, layout.LogName(base)), time.UnixMilli(1234)))
	}
}

// byOldRelease makes a release before 0.5.0 the last writer. It leaves the manifest as it is.
func byOldRelease(f *fixture) { f.state.Manifest = 0 }

// thenBroker makes a broker the last writer. It has stopped cleanly, and its oldest leader epoch begins at epochStart.
func thenBroker(epochStart, cleanedTo int64) step {
	return func(f *fixture) {
		f.remove(layout.UntouchedName)
		f.write("../"+layout.KRaftBootstrapName, nil)
		f.write("../"+layout.CleanShutdownName, nil)
		f.write(layout.LeaderEpochCheckpointName, fmt.Appendf(nil, "0\n1\n0 %d\n", epochStart))
		f.write("../"+layout.RecoveryPointName, []byte("0\n1\na 0 40\n"))
		f.write("../"+layout.CleanerOffsetName, nil)
		if cleanedTo > 0 { // a broker lists only the logs that it has compacted
			f.write("../"+layout.CleanerOffsetName, fmt.Appendf(nil, "0\n1\na 0 %d\n", cleanedTo))
		}
	}
}

// onlyBroker is like thenBroker, for a log that seglog has never had.
func onlyBroker(epochStart, cleanedTo int64) step {
	return func(f *fixture) {
		loseManifest(f)
		loseState(f)
		thenBroker(epochStart, cleanedTo)(f)
	}
}

func surveyAfter(t *testing.T, steps steps) (*fixture, *Dir) {
	f := newFixture(t)
	for _, step := range steps {
		step(f)
	}
	return f, f.survey()
}

func lossesOf(d *Dir) Findings {
	f := d.Findings
	return Findings{Missing: f.Missing, LostSegment: f.LostSegment, Replaced: f.Replaced, ManifestLost: f.ManifestLost}
}

func TestCheckWithAManifest(t *testing.T) {
	for name, c := range map[string]struct {
		steps steps
		want  Findings
	}{
		"intact":                     {},
		"the first segment":          {steps{lose(0)}, Findings{Missing: spans(0, 10)}},
		"a middle segment":           {steps{lose(10)}, Findings{Missing: spans(10, 20)}},
		"two in a row":               {steps{lose(10, 20)}, Findings{Missing: spans(10, 30)}},
		"two apart":                  {steps{lose(0, 20)}, Findings{Missing: spans(0, 10, 20, 30)}},
		"the last segment":           {steps{lose(30)}, Findings{LostSegment: 30}},
		"the last two":               {steps{lose(20, 30)}, Findings{LostSegment: 30}},
		"the last one, after a kill": {steps{killed, lose(30)}, Findings{LostSegment: 30}},
		"an empty last one": {steps{lose(30), inState(func(s *checkpoint.State) {
			s.Clean.EndOffset, s.Clean.Size, s.RecoveryPoint, s.DurableEnd = 30, 0, 30, 30
		})}, Findings{}},
		"a segment and the state":   {steps{lose(10), loseState}, Findings{Missing: spans(10, 20)}},
		"the first and the state":   {steps{lose(0), loseState}, Findings{Missing: spans(0, 10)}},
		"an emptied segment":        {steps{endSegment(10, 10)}, Findings{Missing: spans(10, 20)}},
		"a segment's last batch":    {steps{endSegment(10, 19)}, Findings{Missing: spans(19, 20)}},
		"another version":           {steps{func(f *fixture) { f.segment(10, 20, "other value") }}, Findings{Replaced: []int64{10}}},
		"one that is being fetched": {steps{recorded(manifest.List(manifest.Segment{Base: 10, End: 20, Next: 20, Size: manifest.AnySize})), func(f *fixture) { f.segment(10, 20, "other value") }}, Findings{}},

		"deleted":                       {steps{recorded(manifest.Start(10, false)), lose(0)}, Findings{}},
		"deleted, as the state says":    {steps{inState(func(s *checkpoint.State) { s.LogStartOffset = 10 }), lose(0)}, Findings{}},
		"deleted, the state is lost":    {steps{recorded(manifest.Start(10, false)), lose(0), loseState}, Findings{}},
		"deleted in part, then lost":    {steps{recorded(manifest.Start(14, false)), lose(0, 10)}, Findings{Missing: spans(14, 20)}},
		"truncated":                     {steps{killed, recorded(manifest.Edit{Op: manifest.Truncated, Args: manifest.Args{2, 25, 1}}, manifest.Unlist(25)), lose(30), endSegment(20, 25)}, Findings{}},
		"a recorded gap":                {steps{compact(true, true)}, Findings{}},
		"the segment after a gap":       {steps{compact(true, true), lose(20)}, Findings{Missing: spans(20, 30)}},
		"the segment before a gap":      {steps{compact(true, true), lose(0)}, Findings{Missing: spans(0, 5)}},
		"a batch before a gap":          {steps{compact(true, true), endSegment(0, 4)}, Findings{Missing: spans(4, 5)}},
		"a version before a compaction": {steps{compact(true, true), endSegment(0, 10)}, Findings{Replaced: []int64{0}}},
		"a crash before a swap":         {steps{compact(false, false)}, Findings{}},
		"a crash after a swap":          {steps{compact(true, false)}, Findings{}},
		"a crash before a swap, a loss": {steps{compact(false, false), lose(10)}, Findings{Missing: spans(10, 20)}},

		"unlisted segments":                     {steps{recorded(manifest.Unlist(10))}, Findings{}},
		"an unlisted segment is lost":           {steps{recorded(manifest.Unlist(10)), lose(20)}, Findings{Missing: spans(20, 30)}},
		"a power cut above the recovery point":  {steps{recorded(manifest.Unlist(20)), killed, inState(func(s *checkpoint.State) { s.RecoveryPoint, s.DurableEnd = 20, 20 }), endSegment(20, 25)}, Findings{}},
		"the unlisted last one leaves an index": {steps{recorded(manifest.Unlist(20)), killed, lose(30), leaveIndex(30)}, Findings{LostSegment: 30}},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := surveyAfter(t, c.steps)
			require.Equal(t, c.want, lossesOf(d))
			require.Equal(t, f.manifest.Manifest().ID, d.Manifest().ID)
			require.Empty(t, d.Manifest().Swap)
		})
	}
}

func TestCheckRebuildsTheManifest(t *testing.T) {
	damageManifest := func(f *fixture) { f.write(layout.ManifestName, []byte("version 1\nlog 7 1 00000000\n")) }
	knownGaps := inState(func(s *checkpoint.State) { s.KnownGaps = 20 })
	for name, c := range map[string]struct {
		steps steps
		want  Findings
		start int64
	}{
		"lost":                   {steps{loseManifest}, Findings{ManifestLost: true}, 0},
		"damaged":                {steps{damageManifest}, Findings{ManifestLost: true}, 0},
		"older":                  {steps{inState(func(s *checkpoint.State) { s.Manifest = 2 })}, Findings{ManifestLost: true}, 0},
		"lost with the first":    {steps{loseManifest, lose(0)}, Findings{ManifestLost: true, Missing: spans(0, 10)}, 0},
		"lost with a middle one": {steps{loseManifest, lose(10)}, Findings{ManifestLost: true, Missing: spans(10, 20)}, 0},
		"lost after a deletion":  {steps{loseManifest, lose(0), inState(func(s *checkpoint.State) { s.LogStartOffset = 10 })}, Findings{ManifestLost: true}, 10},
		"lost after compaction":  {steps{compact(true, true), loseManifest}, Findings{ManifestLost: true, Missing: spans(5, 20)}, 0},
		"lost with the state":    {steps{loseManifest, loseState, lose(10)}, Findings{ManifestLost: true, Missing: spans(10, 20)}, 0},

		"old release":                      {steps{loseManifest, byOldRelease}, Findings{}, 0},
		"old release, a middle one":        {steps{loseManifest, byOldRelease, lose(10)}, Findings{Missing: spans(10, 20)}, 0},
		"old release, an emptied one":      {steps{loseManifest, byOldRelease, endSegment(10, 10)}, Findings{Missing: spans(10, 20)}, 0},
		"old release, a known gap":         {steps{loseManifest, byOldRelease, knownGaps, lose(10)}, Findings{}, 0},
		"old release, above known gaps":    {steps{loseManifest, byOldRelease, knownGaps, lose(20)}, Findings{Missing: spans(20, 30)}, 0},
		"old release, the first":           {steps{loseManifest, byOldRelease, lose(0)}, Findings{}, 10},
		"old release, the first, ships":    {steps{loseManifest, byOldRelease, lose(0), ships}, Findings{Missing: spans(0, 10)}, 0},
		"old release, after this one, gap": {steps{byOldRelease, knownGaps, lose(10)}, Findings{}, 0},

		"broker":                         {steps{onlyBroker(0, 0)}, Findings{}, 0},
		"broker, retention":              {steps{onlyBroker(10, 0), lose(0)}, Findings{}, 10},
		"broker, the first":              {steps{onlyBroker(0, 0), lose(0)}, Findings{Missing: spans(0, 10)}, 0},
		"broker, a middle one":           {steps{onlyBroker(0, 0), lose(10)}, Findings{Missing: spans(10, 20)}, 0},
		"broker, compacted":              {steps{onlyBroker(0, 20), endSegment(0, 5), lose(10)}, Findings{}, 0},
		"broker, compacted, an index":    {steps{onlyBroker(0, 20), lose(10), leaveIndex(10)}, Findings{Missing: spans(10, 20)}, 0},
		"seglog, broker":                 {steps{thenBroker(0, 0)}, Findings{}, 0},
		"seglog, broker, retention":      {steps{thenBroker(10, 0), lose(0)}, Findings{}, 10},
		"seglog, broker, the first":      {steps{thenBroker(0, 20), lose(0)}, Findings{Missing: spans(0, 10)}, 0},
		"seglog, broker, compacted":      {steps{thenBroker(0, 20), endSegment(0, 5), lose(10)}, Findings{}, 0},
		"seglog, broker, a listed one":   {steps{thenBroker(0, 20), lose(10)}, Findings{Missing: spans(10, 20)}, 0},
		"seglog, broker, the same bytes": {steps{thenBroker(0, 20), lose(10), rewritten(0)}, Findings{}, 0},
		"broker, opened as compacted":    {steps{onlyBroker(0, 0), lose(10), func(f *fixture) { f.compacted = true }}, Findings{}, 0},
		"seglog, broker, seglog's gaps":  {steps{compact(true, true), thenBroker(0, 0)}, Findings{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := surveyAfter(t, c.steps)
			require.Equal(t, c.want, lossesOf(d))
			m := d.Manifest()
			require.NotContains(t, []int64{0, f.manifest.Manifest().ID}, m.ID)
			require.True(t, m.Rebuilt)
			require.Greater(t, m.Number, f.state.Manifest)
			require.Equal(t, c.start, m.Start)
			require.EqualValues(t, 30, m.End())

			// A loss does not become a gap when the manifest is saved.
			require.NoError(t, d.ChangeState(func(*checkpoint.State) {}))
			f.write(layout.UntouchedName, nil)
			f.state = checkpoint.State{}
			d = f.survey()
			require.Equal(t, m.ID, d.Manifest().ID)
			require.Equal(t, Findings{Missing: c.want.Missing}, lossesOf(d))
		})
	}
}

func TestWhatARebuildAssumesOfEarlierPoints(t *testing.T) {
	compacted := inState(func(s *checkpoint.State) { s.FirstDirty = 20 })
	truncated := func(count int64) step {
		return inState(func(s *checkpoint.State) { s.Truncations, s.TruncatedTo = count, 25 })
	}
	for name, c := range map[string]struct {
		steps       steps
		truncations int64            // of the point
		kept        []manifest.Range // the offsets that must be as the point has them
		askStore    bool
	}{
		"untouched":                    {steps{loseManifest}, 0, spans(0, 40), false},
		"compacted":                    {steps{byOldRelease, compacted}, 0, spans(20, 40), false},
		"compacted, ships":             {steps{byOldRelease, compacted, ships}, 0, spans(20, 40), true},
		"truncated before":             {steps{loseManifest, truncated(3)}, 3, spans(0, 40), false},
		"truncated once since":         {steps{loseManifest, truncated(3)}, 2, spans(0, 25), false},
		"truncated twice since":        {steps{loseManifest, truncated(3)}, 1, nil, false},
		"only a broker":                {steps{onlyBroker(0, 0)}, 0, nil, false},
		"a broker, the active segment": {steps{thenBroker(0, 0)}, 0, spans(0, 30), false},
		"a broker, a sealed segment":   {steps{thenBroker(0, 0), func(f *fixture) { f.segment(10, 20, "other value") }}, 0, spans(0, 10), false},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := surveyAfter(t, c.steps)
			point := manifest.Point{ID: f.manifest.Manifest().ID, Number: 1, Truncations: c.truncations, End: 40}
			_, follows := d.Manifest().Follows(point)
			require.True(t, follows)
			kept, _ := d.Manifest().Explain(point, manifest.Range{Next: 40})
			require.Equal(t, c.kept, kept)
			require.Equal(t, c.askStore, len(d.Manifest().Ranges(manifest.Lost)) > 0)
		})
	}
}

func TestANewLogContinuesNoOther(t *testing.T) {
	_, d := surveyAfter(t, steps{lose(0, 10, 20, 30), loseManifest, loseState, func(f *fixture) { f.remove(layout.UntouchedName) }})
	require.Zero(t, lossesOf(d))
	require.Equal(t, &manifest.Manifest{ID: d.Manifest().ID, Number: 1}, d.Manifest())
}

func TestListing(t *testing.T) {
	type segments = []manifest.Segment
	file := func(base, end, next int64) manifest.Segment {
		return manifest.Segment{Base: base, End: end, Next: next, Size: 99}
	}
	absent := func(base, end, next int64) manifest.Segment {
		return manifest.Segment{Base: base, End: end, Next: next, Size: manifest.AnySize}
	}
	for name, c := range map[string]struct {
		start, first int64
		sealed       segments
		missing      []manifest.Range
		want         segments
	}{
		"only an active segment": {0, 0, nil, nil, segments{}},
		"dense":                  {0, 0, segments{file(0, 10, 10), file(10, 20, 20)}, nil, segments{file(0, 10, 10), file(10, 20, 20)}},
		"a gap":                  {0, 0, segments{file(0, 5, 20)}, nil, segments{file(0, 5, 20)}},
		"below the start":        {10, 0, segments{file(0, 10, 10), file(10, 20, 20)}, nil, segments{file(10, 20, 20)}},
		"the start in a segment": {9, 0, segments{file(0, 10, 10)}, nil, segments{file(0, 10, 10)}},
		"a loss":                 {0, 0, segments{file(0, 10, 20), file(20, 30, 30)}, spans(10, 20), segments{file(0, 10, 10), absent(10, 20, 20), file(20, 30, 30)}},
		"a loss between gaps":    {0, 0, segments{file(0, 5, 30)}, spans(10, 20), segments{file(0, 5, 10), absent(10, 20, 30)}},
		"two losses in a hole":   {0, 0, segments{file(0, 5, 30)}, spans(5, 10, 20, 30), segments{file(0, 5, 5), absent(5, 10, 20), absent(20, 30, 30)}},
		"an emptied segment":     {0, 0, segments{file(0, 0, 10)}, spans(0, 10), segments{absent(0, 10, 10)}},
		"a lost head":            {4, 10, segments{file(10, 20, 20)}, spans(4, 10), segments{absent(4, 10, 10), file(10, 20, 20)}},
		"an accepted head":       {4, 10, nil, nil, segments{absent(4, 4, 10)}},
		"a head lost in part":    {0, 20, nil, spans(10, 20), segments{absent(0, 0, 10), absent(10, 20, 20)}},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, listing(c.start, c.first, c.sealed, c.missing)) })
	}
}
