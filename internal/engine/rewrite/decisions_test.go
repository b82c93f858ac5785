package rewrite

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/segment"
)

// fakeLog has the methods of a Log that the decisions use.
type fakeLog struct {
	Log
	view     View
	stable   int64
	readOnly error
}

func (*fakeLog) Lock()                    {}
func (*fakeLog) Unlock()                  {}
func (l *fakeLog) Look() View             { return l.view }
func (l *fakeLog) Stable() (int64, error) { return l.stable, nil }
func (l *fakeLog) Writable() error        { return l.readOnly }

// rollingLog rolls and ends a transaction in the new segment just before Stable returns.
type rollingLog struct {
	fakeLog
	rolled View
}

func (l *rollingLog) Stable() (int64, error) {
	l.view = l.rolled
	return l.view.End, nil
}

func TestTheViewHasEveryMarkerBelowTheLastStableOffset(t *testing.T) {
	first, second := segment.Open("a-0", 0, segment.Options{}), segment.Open("a-0", 10, segment.Options{})
	l := &rollingLog{rolled: View{Set: segmentset.New([]*segment.Segment{first, second}), End: 11}}
	l.view = View{Set: segmentset.New([]*segment.Segment{first}), End: 10}
	v, stable, err := New(l, &logfiles.Dir{}).stableView()
	require.NoError(t, err)
	require.EqualValues(t, 11, stable)
	require.Same(t, second, v.Set.Active)
}

func TestWhichSegmentsMayBePacked(t *testing.T) {
	var segments []*segment.Segment
	for _, base := range []int64{10, 20, 30} {
		segments = append(segments, segment.Open("a-0", base, segment.Options{}))
	}
	view := View{Set: segmentset.New(segments), Start: 10, End: 35}
	for name, c := range map[string]struct {
		stable, recoveryPoint int64
		opts                  PackOptions
		below                 int64
	}{
		"all but the active one":                 {35, 35, PackOptions{}, 30},
		"none with an open transaction":          {29, 35, PackOptions{}, 20},
		"none that is not flushed":               {35, 29, PackOptions{}, 20},
		"a recovery point below the first":       {35, 0, PackOptions{}, 10},
		"a dry run ignores the recovery point":   {35, 0, PackOptions{DryRun: true}, 30},
		"a dry run may count the active one":     {35, 0, PackOptions{DryRun: true, Active: true}, 35},
		"not if that has an open transaction":    {34, 0, PackOptions{DryRun: true, Active: true}, 30},
		"a real run never writes the active one": {35, 35, PackOptions{Active: true}, 30},
	} {
		files := &logfiles.Dir{}
		files.State.RecoveryPoint = c.recoveryPoint
		_, below, err := New(&fakeLog{view: view, stable: c.stable}, files).packable(c.opts)
		require.NoError(t, err, name)
		require.Equal(t, c.below, below, name)
	}
}

func TestWhenARunMayChangeTheLog(t *testing.T) {
	failed := errors.New("the log has failed")
	for name, c := range map[string]struct {
		log           *fakeLog
		aborted, want error
	}{
		"nothing has changed": {log: &fakeLog{}},
		"after a truncation":  {log: &fakeLog{view: View{Generation: 1}}, want: ErrTruncated},
		"after a removal":     {log: &fakeLog{}, aborted: ErrRemoved, want: ErrRemoved},
		"after a failure":     {log: &fakeLog{readOnly: failed}, want: failed},
	} {
		ctx, abort := context.WithCancelCause(t.Context())
		if c.aborted != nil {
			abort(c.aborted)
		}
		require.ErrorIs(t, New(c.log, &logfiles.Dir{}).mayChange(ctx, 0), c.want, name)
		abort(nil)
	}
}

func TestWhereBackgroundPackingContinues(t *testing.T) {
	type look struct {
		base  int64
		waits bool
	}
	for name, c := range map[string]struct {
		looks          []look
		elapsed        time.Duration
		first, settled int64
	}{
		"at the start":                  {},
		"after the examined segments":   {looks: []look{{0, false}, {10, false}}, first: 11, settled: 11},
		"past a segment that waits":     {looks: []look{{0, false}, {10, true}, {20, false}}, elapsed: time.Hour - 1, first: 21, settled: 10},
		"at a segment that has waited":  {looks: []look{{0, false}, {10, true}, {20, true}}, elapsed: time.Hour, first: 10, settled: 10},
		"past one that was then packed": {looks: []look{{10, true}, {20, false}, {10, false}}, elapsed: time.Hour, first: 21, settled: 21},
	} {
		b := backlog{patience: time.Hour, waiting: map[int64]time.Time{}}
		for _, l := range c.looks {
			b.looked(l.base, l.waits)
		}
		b.now = b.now.Add(c.elapsed)
		require.Equal(t, c.first, b.first(), name)
		require.Equal(t, c.settled, b.settled(), name)
	}
}
