package robustness_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A tiered log must give the same results as the model of a local log.
func TestAnyHistoryOfATieredLogMatchesTheModel(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := tieredModel{newModel(t, root, testkit.NewRemote(rapid.Uint64().Draw(t, "faults")))}
			defer m.clear()
			m.Grow(t)
			t.Repeat(rapid.StateMachineActions(m))
			m.CleanReopen(t)
			m.Check(t)
			m.remote.RequireTidy(t, m.log)
			require.NoError(t, m.log.Close())
			if !m.emptied {
				testkit.RequireSound(t, m.dir)
			}
		})
	})
}

func drawTiers(t *rapid.T, o *seglog.Options) {
	o.Tiered, o.SegmentBytes = true, min(o.SegmentBytes, 1500)
	o.LocalRetentionBytes = rapid.SampledFrom([]int64{1, 1, 600}).Draw(t, "local retention bytes")
	o.LocalRetentionTime = rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "local retention time")
	if o.SegmentIndexBytes == 0 {
		o.SegmentIndexBytes = 4096
	}
}

// tieredModel adds the actions that only a tiered log has.
type tieredModel struct{ *model }

// Grow makes it likely that the other actions meet offloaded segments.
func (m tieredModel) Grow(t *rapid.T) {
	for range rapid.IntRange(1, 4).Draw(t, "segments") {
		m.Append(t)
		m.AppendReplicated(t)
		m.Roll(t)
	}
	m.Offload(t)
}

func (m tieredModel) Offload(t *rapid.T) {
	before := m.log.Tiers()
	require.NoError(t, m.log.Offload(t.Context()))
	if m.opts.RemoteCopyDisabled {
		require.Equal(t, before, m.log.Tiers())
		return
	}
	requireAllTiered(t, m.log)
	local := slices.DeleteFunc(testkit.Segments(t, m.log), func(s seglog.SegmentInfo) bool { return !s.Remote || s.Offloaded })
	if m.opts.LocalRetentionBytes == 1 {
		require.LessOrEqual(t, len(local), 1, "the last sealed segment stays if the active one is empty")
	}
}

// Wait lets the background work tier, offload and clean up.
func (m tieredModel) Wait(t *rapid.T) {
	testkit.Pass(rapid.SampledFrom([]time.Duration{time.Second, 3 * time.Second, 2 * testkit.RemoteWindow}).Draw(t, "time"))
}

func (m tieredModel) SwitchCopying(t *rapid.T) {
	m.opts.RemoteCopyDisabled = !m.opts.RemoteCopyDisabled && rapid.Bool().Draw(t, "disable")
	m.CleanReopen(t)
}

// DropRemoteSegments turns tiers off and on again.
func (m tieredModel) DropRemoteSegments(t *rapid.T) {
	if rapid.Bool().Draw(t, "skip") {
		t.Skip("this action should be rare")
	}
	opts := m.opts
	m.opts.RemoteCopyDisabled = true
	m.CleanReopen(t)
	m.start = m.log.Tiers().LocalStart
	m.opts.Tiered, m.opts.RemoteDeleteOnDisable = false, true
	m.CleanReopen(t)
	require.NoError(t, m.log.Offload(t.Context()))
	require.Equal(t, seglog.Tiers{LocalStart: m.start, RemoteEnd: -1}, m.log.Tiers())
	m.dropRemovedSegments(t)
	m.opts = opts
	m.CleanReopen(t)
}

// ReadOnly opens a reader, and reads through it after the writer has offloaded what the reader has listed.
func (m tieredModel) ReadOnly(t *rapid.T) {
	requireNeedsStore(t, m.log, nil)
	reader := *m.model
	reader.cursor = cursorModel{}
	reader.log = testkit.OpenLog(t, m.dir, seglog.Options{ReadOnly: true, Remote: m.opts.Remote})
	defer reader.log.Close()
	m.Offload(t)
	require.Equal(t, m.start, reader.log.Offsets().Start)
	require.Equal(t, m.end, reader.log.Offsets().End)
	for _, read := range rapid.Permutation([]func(*rapid.T){reader.Get, reader.Records, reader.Batches, reader.Read, reader.OffsetForTime, reader.Cursor, reader.Count}).Draw(t, "order") {
		read(t)
	}
}

func (m tieredModel) Restore(t *rapid.T) { m.remote.RequireRestores(t, m.log) }

// requireAllTiered requires that each sealed segment of l has a remote copy, unless it has no records to read.
func requireAllTiered(t testkit.TB, l *seglog.Log) {
	t.Helper()
	all := testkit.Segments(t, l)
	for _, s := range all {
		require.True(t, s.Remote || s.Active || s.Size == 0 || s.NextOffset <= l.Offsets().Start, "segment %d of %+v", s.BaseOffset, all)
	}
}

// requireNeedsStore opens the directory of l without its store. That must fail if l has offloaded
// segments. Otherwise it must give a log that starts where l does.
func requireNeedsStore(t testkit.TB, l *seglog.Log, fsys seglog.FS) {
	t.Helper()
	alone, err := seglog.Open(l.Dir(), seglog.Options{FS: fsys, ReadOnly: true})
	if l.Tiers().OffloadedSegments > 0 || err != nil && l.Tiers().LocalStart > l.Offsets().Start {
		require.ErrorIs(t, err, seglog.ErrNeedsStore)
		return
	}
	require.NoError(t, err)
	defer alone.Close()
	require.Equal(t, l.Offsets().Start, alone.Offsets().Start)
}
