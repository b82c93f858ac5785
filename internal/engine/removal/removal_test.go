package removal_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// dir is a removal.Dir that notes its calls, and fails the one that is named.
type dir struct {
	m       *manifest.Manifest
	state   checkpoint.State
	calls   []string
	fails   string
	rewinds []rewound.Rewind
}

var errInjected = errors.New("injected")

func (d *dir) call(name string) error {
	d.calls = append(d.calls, name)
	if name == d.fails {
		return errInjected
	}
	return nil
}

func (d *dir) CheckPath() error                   { return nil }
func (d *dir) Manifest() *manifest.Manifest       { return d.m }
func (d *dir) SaveManifest() error                { return nil }
func (d *dir) Note(edits ...manifest.Edit)        { d.m = d.m.With(edits...) }
func (d *dir) BeforeWrite() error                 { return nil }
func (d *dir) IsMarked() bool                     { return false }
func (d *dir) LowerCheckpoints(_, _ int64) error  { return d.call("checkpoints") }
func (d *dir) LowerCheckpointedStart(int64) error { return d.call("start") }

func (d *dir) Completed(func(*checkpoint.State)) error { return d.call("state") }

func (d *dir) Commit(line removal.Line) error {
	err := d.call("commit")
	if err == nil {
		d.Note(line(d.m, d.state)...)
	}
	return err
}

func (d *dir) StoreTruncation(describe func() (rewound.Rewind, bool), trial bool) error {
	if trial {
		return d.call("trial")
	}
	r, _ := describe()
	d.rewinds = append(d.rewinds, r)
	return d.call("rewind")
}

// newLog returns a log whose segments begin at 0, 4 and 12. Its batches have two records. That of the offsets 6 and 7
// is part of a transaction.
func newLog(t *testing.T) (removal.Files, *dir) {
	fsys := crashfs.New(crashfs.Options{})
	require.NoError(t, vfs.MakeDirectory(fsys, "log"))
	d := &dir{state: checkpoint.State{RecoveryPoint: 14, DurableEnd: 14, Manifest: 1}, m: new(manifest.Manifest).With(manifest.Begin(1, false))}
	for _, r := range []segment.OffsetRange{{First: 0, Next: 4}, {First: 4, Next: 12}, {First: 12, Next: 14}} {
		var data []byte
		for offset := r.First; offset < r.Next; offset += 2 {
			o := record.BuilderOptions{BaseOffset: offset}
			if offset == 6 {
				o.Producer, o.Transactional = &record.Producer{ID: 7}, true
			}
			b := record.NewBuilder(o)
			for i := range int64(2) {
				require.NoError(t, b.AppendAt(offset+i, record.Record{Timestamp: 1, Value: []byte("value")}))
			}
			batch, err := b.Build()
			require.NoError(t, err)
			data = append(data, batch...)
		}
		require.NoError(t, vfs.WriteFileAtomic(fsys, "log/"+layout.LogName(r.First), data))
		require.NoError(t, vfs.WriteFileAtomic(fsys, "log/"+layout.SnapshotName(r.Next), nil))
		if r.First < 12 {
			d.Note(manifest.List(manifest.Segment{Base: r.First, End: r.Next, Next: r.Next, Size: int64(len(data))}))
		}
	}
	require.NoError(t, (&checkpoint.StateFiles{FS: fsys, Dir: "log"}).Write(d.state))
	return removal.Files{FS: fsys, Path: "log", Dir: d, Slice: logfiles.SliceBatch}, d
}

func plan(t *testing.T, f removal.Files, request removal.Truncation) (*removal.Plan, error) {
	s := segment.Open("log", 4, segment.Options{FS: f.FS, ReadOnly: true})
	require.NoError(t, s.Acquire())
	defer s.Retire()
	defer s.Release()
	return f.PlanTruncation(s, request)
}

// content describes the segments and the snapshots, as in "0.log [0 1]".
func content(t *testing.T, fsys vfs.FS) (files []string) {
	entries, err := fsys.ReadDir("log")
	require.NoError(t, err)
	for _, e := range entries {
		f, _ := layout.ParseFile(e.Name())
		if f.Kind == layout.Snapshot && f.State == layout.Live {
			files = append(files, fmt.Sprint(f.Base, ".snapshot"))
		}
		if f.Kind != layout.Log {
			continue
		}
		data, err := vfs.ReadFile(fsys, "log/"+e.Name(), 1<<20)
		require.NoError(t, err)
		var offsets []int64
		for len(data) > 0 {
			b, err := record.Parse(data)
			require.NoError(t, err)
			require.NoError(t, b.Check())
			for r, err := range b.Records(new(record.Iterator)) {
				require.NoError(t, err)
				offsets = append(offsets, r.Offset)
			}
			data = data[b.Size():]
		}
		files = append(files, fmt.Sprint(f.Base, ".log ", offsets))
	}
	return files
}

func TestTheViewShowsWhatRedoLeaves(t *testing.T) {
	const first = "0.log [0 1 2 3], "
	for offset, want := range map[int64]string{
		4:  first + "4.log [], 4.snapshot",
		7:  first + "4.log [4 5], 4.snapshot, 7.log []",
		9:  first + "4.log [4 5 6 7 8], 4.snapshot",
		10: first + "4.log [4 5 6 7 8 9], 4.snapshot",
		0:  "0.log []",
		20: "20.log []",
	} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			f, d := newLog(t)
			p := removal.PlanEmptying(offset)
			if offset > 0 && offset < 20 {
				var err error
				p, err = plan(t, f, removal.Truncation{Offset: offset, Force: true})
				require.NoError(t, err)
			}
			require.NoError(t, f.Commit(p))
			require.True(t, removal.IsIncomplete(d.m.NewEnd, d.state, false))

			view, err := f.View()
			require.NoError(t, err)
			for round := range 2 { // Redo can be repeated
				require.Equal(t, want, strings.Join(content(t, view), ", "))
				require.NoError(t, f.Redo())
				require.Equal(t, want, strings.Join(content(t, f.FS), ", "))
				require.Equal(t, []int64{offset, p.ID, 1}, []int64{d.rewinds[round].End, d.rewinds[round].ID, d.rewinds[round].Truncation})
			}
			_, lostTransaction := d.rewinds[0].Producers[7]
			require.Equal(t, offset <= 7, lostTransaction)
			kept, err := rewound.InLog{FS: view, Path: "log"}.Pending(offset)
			require.NoError(t, err)
			require.Equal(t, p.ID, kept[0].ID)

			// Once the state names the new end, the view shows the files as they are.
			require.NoError(t, (&checkpoint.StateFiles{FS: f.FS, Dir: "log"}).Write(checkpoint.State{Manifest: p.Number}))
			require.NoError(t, vfs.MakeEmpty(f.FS, "log/"+layout.LogName(30)))
			require.Equal(t, want+", 30.log []", strings.Join(content(t, view), ", "))
		})
	}
}

func TestTheStepsKeepTheirOrderAndStopAtAnError(t *testing.T) {
	steps := []string{"trial", "checkpoints", "commit", "rewind", "files", "checkpoints", "start", "state"}
	for _, failing := range append([]string{""}, steps...) {
		f, d := newLog(t)
		d.fails = failing
		p, err := plan(t, f, removal.Truncation{Offset: 9})
		require.NoError(t, err)
		f.AddRewind(p, removal.Readers{End: 14})
		err = f.Commit(p)
		_, absent := f.FS.Stat("log/" + layout.TailTempName)
		require.Equal(t, err != nil, absent != nil, "a refusal frees the space of the split")
		require.Equal(t, err != nil, d.m.Truncations == 0)
		if err == nil {
			err = f.Complete(p, func() error { return d.call("files") }, nil)
		}
		if failing == "" {
			require.NoError(t, err)
			require.Equal(t, steps, d.calls)
		} else {
			require.ErrorIs(t, err, errInjected)
			require.Equal(t, steps[:slices.Index(steps, failing)+1], d.calls)
		}
	}
}

func TestABatchOfAProducerGoesOnlyWithoutItsCommittedRecords(t *testing.T) {
	f, _ := newLog(t)
	_, err := plan(t, f, removal.Truncation{Offset: 7, HighWatermark: 14})
	require.ErrorIs(t, err, fault.ErrCommitted)
	for _, request := range []removal.Truncation{{Offset: 7, HighWatermark: 6}, {Offset: 7, HighWatermark: 14, Start: 7}} {
		p, err := plan(t, f, request)
		require.NoError(t, err)
		require.EqualValues(t, 6, p.End)
	}
	p, err := plan(t, f, removal.Truncation{Offset: 7, HighWatermark: 14, Joined: 12})
	require.NoError(t, err)
	require.True(t, p.Splits())
}

func TestTheStateFollowsTheLine(t *testing.T) {
	before := checkpoint.State{
		LogStartOffset: 8, RecoveryPoint: 14, DurableEnd: 14, HighWatermark: 13, FirstDirty: 12, KnownGaps: 12, Joined: 12, Packed: 12,
		Producers: true, Clean: &checkpoint.CleanClose{EndOffset: 14},
	}
	for name, row := range map[string]struct {
		end  manifest.NewEnd
		want checkpoint.State
	}{
		"into a gap below the start": {
			manifest.NewEnd{Offset: 7, Base: 4, End: 6, ID: 41, ZeroEnd: 14, Flags: manifest.Truncates | manifest.Thinned},
			checkpoint.State{
				LogStartOffset: 7, RecoveryPoint: 5, DurableEnd: 6, HighWatermark: 7, FirstDirty: 7, KnownGaps: 7, Joined: 7, Packed: 7,
				Producers: true, TruncatedTo: 6, Expired: 7, ExpiredByCut: 42, Marks: checkpoint.EpochMarks{ZeroEnd: 14},
			},
		},
		"emptied": {
			manifest.NewEnd{Offset: 20, Base: 20, End: 20, Flags: manifest.Truncates | manifest.Empties},
			checkpoint.State{LogStartOffset: 20, RecoveryPoint: 20, DurableEnd: 20, Joined: 12, Packed: 12},
		},
		"rolled": {
			manifest.NewEnd{Offset: 20, Base: 12, End: 14},
			checkpoint.State{
				LogStartOffset: 8, RecoveryPoint: 13, DurableEnd: 14, HighWatermark: 13, FirstDirty: 12, KnownGaps: 20, Joined: 12, Packed: 12, Producers: true,
			},
		},
	} {
		st := before
		for range 2 {
			removal.Follow(&st, row.end)
			require.Equal(t, row.want, st, name)
		}
	}
}

func TestANewEndIsVoidOnceABrokerHasRemovedTheMarker(t *testing.T) {
	e, st := manifest.NewEnd{Number: 3, Flags: manifest.Marked}, checkpoint.State{Manifest: 2}
	require.True(t, removal.IsIncomplete(e, st, true))
	require.False(t, removal.IsIncomplete(e, st, false))
	require.False(t, removal.IsIncomplete(e, checkpoint.State{Manifest: 3}, true))
}

func TestAnOlderListFollowsTheStart(t *testing.T) {
	f, d := newLog(t)
	var segments []*tier.Segment
	for base := int64(0); base < 12; base += 4 {
		segments = append(segments, &tier.Segment{Key: fmt.Sprint("segments/t/0/", base), BaseOffset: base, LastOffset: base + 3, Next: base + 4, Size: 100})
	}
	require.NoError(t, f.WriteTiers(tier.NewList(tier.Origin{}, 0, segments), false))
	require.NoError(t, f.Offload(0, 8))
	st := checkpoint.State{}
	for _, row := range []struct {
		start, local int64
		segments     int
	}{{0, 8, 3}, {5, 8, 2}, {8, 8, 1}, {13, 13, 0}} {
		require.NoError(t, f.MoveStart(row.start, row.local, true))
		list, err := removal.ReadTiers(f.FS, "log", d.m)
		require.NoError(t, err)
		require.Equal(t, row.segments, list.Len())
		removal.FollowStart(&st, d.m)
		require.Equal(t, checkpoint.State{LogStartOffset: row.local, Offloaded: row.start < row.local}, st)
	}
	require.NoError(t, f.SettleTiers(nil, 13, 13))
	for _, name := range []string{layout.TiersName, layout.OffloadedName} {
		_, err := f.FS.Stat("log/" + name)
		require.Error(t, err)
	}
}
