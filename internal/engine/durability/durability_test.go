package durability

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/segment"
)

func TestTransitions(t *testing.T) {
	// Each write has 10 records and 100 bytes. next lists the files of the next sync.
	type want struct {
		end, synced, shipped, safeBytes int64
		next, sealed                    string
		blocked                         bool
	}
	for steps, want := range map[string]want{
		"":                                 {},
		"writeA writeA":                    {end: 20, next: "A"},
		"writeA begin":                     {end: 10},
		"writeA begin end":                 {end: 10, synced: 10, safeBytes: 100},
		"writeA begin writeA end":          {end: 20, synced: 10, safeBytes: 100, next: "A"},
		"writeA journal":                   {end: 10, safeBytes: 100, next: "A"},
		"writeA journal writeA begin end":  {end: 20, synced: 20, safeBytes: 200},
		"writeA roll writeB":               {end: 20, next: "AB/", sealed: "A"},
		"writeA begin roll writeB end":     {end: 20, synced: 10, safeBytes: 100, next: "B/", sealed: "A"},
		"writeA roll begin end flush":      {end: 10, synced: 10, safeBytes: 100},
		"writeA roll unseal":               {end: 10, next: "A/"},
		"writeA ship writeA":               {end: 20, shipped: 10, next: "A"},
		"writeA begin end ship cut5":       {end: 5, synced: 5, shipped: 5, safeBytes: 100},
		"writeA writeB cut5":               {end: 5, next: "A"},
		"writeA begin fail":                {end: 10, blocked: true},
		"writeA begin fail begin end":      {end: 10, blocked: true},
		"writeA fail ship":                 {end: 10, shipped: 10, blocked: true},
		"tail open begin end":              {end: 10, synced: 3, blocked: true},
		"tail open endTail":                {end: 10, synced: 3, next: "A/"},
		"tail open endTail begin end":      {end: 10, synced: 10},
		"tail open full endTail begin end": {end: 10, synced: 3, blocked: true},
		"full open rewrite":                {end: 10, synced: 3, next: "A"},
		"full full open rewrite begin end": {end: 10, synced: 3, blocked: true},
		"tail full open drop begin end":    {end: 10, synced: 10},
	} {
		t.Run(steps, func(t *testing.T) {
			var s State
			var work Sync
			a, b := new(segment.Segment), new(segment.Segment)
			actions := map[string]func(){
				"writeA":  func() { s.Wrote(a, s.End()+10, 100) },
				"writeB":  func() { s.Wrote(b, s.End()+10, 100) },
				"begin":   func() { work = s.BeginSync() },
				"end":     func() { s.EndSync(work) },
				"journal": func() { s.SetJournaled(s.Bytes()) },
				"ship":    func() { s.SetShipped(s.End()) },
				"fail":    func() { s.Fail(errors.New("EIO")) },
				"flush":   func() { s.Flushed(1) },
				"unseal":  func() { s.Unseal(a) },
				"tail":    func() { s.DeferTail(Range{Segment: a}) },
				"full":    func() { s.QueueRewrite(Range{Segment: a}) },
				"endTail": s.EndTail,
				"rewrite": s.EndRewrite,
				"drop":    s.DropRewrites,
				"roll": func() {
					s.Seal(a)
					s.MarkDirDirty()
				},
				"cut5": func() {
					s.Truncate(5, []*segment.Segment{a})
					s.Unship(5)
				},
				"open": func() {
					s.Reset(3, 10)
					s.MarkRewritesDirty()
				},
			}
			for step := range strings.FieldsSeq(steps) {
				actions[step]()
			}
			names := func(segments []*segment.Segment, dir bool) (all string) {
				for _, seg := range segments {
					all += map[*segment.Segment]string{a: "A", b: "B"}[seg]
				}
				if dir {
					all += "/"
				}
				return all
			}
			require.Equal(t, want.end, s.End())
			require.Equal(t, want.synced, s.Synced())
			require.Equal(t, want.shipped, s.Shipped())
			require.Equal(t, want.safeBytes, s.SafeBytes())
			require.Equal(t, want.blocked, !s.CanSync())
			require.Equal(t, want.sealed, names(s.Sealed(), false))
			next := s.BeginSync()
			require.Equal(t, want.next, names(next.Segments, next.Dir))
		})
	}
}

func TestFailKeepsTheFirstCause(t *testing.T) {
	var s State
	for i := range 3 {
		require.Equal(t, i == 0, s.Fail(fmt.Errorf("cause %d", i)))
	}
	require.EqualError(t, s.Failure(), "cause 0")
}

func TestUnsyncedIncludesARunningSync(t *testing.T) {
	var s State
	a, b := new(segment.Segment), new(segment.Segment)
	s.Wrote(a, 1, 1)
	work := s.BeginSync()
	s.Wrote(b, 2, 1)
	require.Len(t, s.Unsynced(), 2)
	require.Same(t, a, work.Segments[0])
}
