package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// This file says what lost offsets mean: when their records were written, and who had not read them. The timestamps of
// the lost records are gone, and need not have been in order, so it names those of the nearest readable records.

// span is the offsets from first to last. last is -1 if it is unknown, as at the end of a log.
type span struct{ first, last int64 }

func (s span) String() string {
	return seglog.DamagedRange{FirstOffset: s.first, LastOffset: s.last}.Offsets()
}

// merged sorts spans, and joins those that overlap. A known end takes the place of an unknown one.
func merged(spans []span) (all []span) {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for _, s := range spans {
		if n := len(all) - 1; n >= 0 && s.first <= max(all[n].first, all[n].last) {
			all[n].last = max(all[n].last, s.last)
		} else {
			all = append(all, s)
		}
	}
	return all
}

// neighbour is a readable record next to a loss. Its offset is -1 if there is none.
type neighbour struct{ offset, timestamp int64 }

var noNeighbour = neighbour{-1, record.NoTimestamp}

// loss is what is known of some lost offsets.
type loss struct {
	span
	before, after neighbour
	unread        []offsets.Position
	groupsKnown   bool // the offsets of all groups could be read
}

// losses describes lost offsets. It reads the groups of each log directory once.
type losses struct {
	app    *app.App
	groups map[*logdir.Dir]positions
}

type positions struct {
	of       map[offsetslog.TopicPartition][]offsets.Position
	complete bool
}

func (l *losses) describe(ctx context.Context, t logdir.Target, spans []span) (all []loss) {
	if len(spans) == 0 {
		return nil
	}
	log, err := seglog.Open(t.Path, l.app.ReadOptions(t.Path))
	if err != nil {
		l.app.Verbosef("cannot read the records around the loss: %v", err)
	} else {
		defer log.Close()
	}
	groups := l.groupsOf(ctx, t)
	for _, s := range merged(spans) {
		one := loss{span: s, before: noNeighbour, after: noNeighbour, groupsKnown: groups.complete}
		if log != nil {
			one.before, one.after = neighbours(ctx, log, s)
		}
		trimmed := log != nil && l.isTrimmed(log, s)
		for _, p := range groups.of[offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition}] {
			if s.last < 0 || p.Offset <= s.last && !trimmed {
				one.unread = append(one.unread, p)
			}
		}
		all = append(all, one)
	}
	return all
}

// isTrimmed reports whether the offsets are below the log start, but in a segment that still exists. A repair also moves the
// log start past lost first segments.
func (l *losses) isTrimmed(log *seglog.Log, s span) bool {
	if s.last >= log.Offsets().Start {
		return false
	}
	entries, _ := l.app.FS.ReadDir(log.Dir()) // in doubt, the groups are named
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, _ := layout.ParseFile(e.Name())
		return f.Kind == layout.Log && f.State == layout.Live && f.Base <= s.first
	})
}

func (l *losses) groupsOf(ctx context.Context, t logdir.Target) positions {
	if t.Home == nil || t.Internal() || len(t.Home.PartitionsOf(offsetslog.Topic)) == 0 {
		return positions{}
	}
	found, read := l.groups[t.Home]
	if read {
		return found
	}
	d, err := offsets.OpenReadOnly(ctx, l.app, t.Home.Path)
	if err == nil {
		found.of, err = d.Positions(ctx)
		err = errors.Join(err, d.CloseLogs())
	}
	found.complete = err == nil
	if err != nil {
		l.app.Warnf("more groups may have missed the lost records, because not all offsets can be read: %v", err)
	}
	if l.groups == nil {
		l.groups = map[*logdir.Dir]positions{}
	}
	l.groups[t.Home] = found
	return found
}

func neighbours(ctx context.Context, log *seglog.Log, s span) (before, after neighbour) {
	opts := seglog.IterOptions{Isolation: seglog.ReadLogEnd, SkipDamaged: true}
	after = noNeighbour
	if s.last >= 0 {
		after = firstOf(log.Records(ctx, max(s.last+1, log.Offsets().Start), &opts))
	}
	opts.To = seglog.Before(s.first)
	return firstOf(log.RecordsBackward(ctx, seglog.FromStart, &opts)), after
}

// firstOf ignores errors. The iteration goes on after damage, and ends after any other error.
func firstOf(records iter.Seq2[seglog.Record, error]) neighbour {
	for r, err := range records {
		if err == nil {
			return neighbour{r.Offset, r.Timestamp}
		}
	}
	return noNeighbour
}

// maxGroupsShown limits the groups in a line of text.
const maxGroupsShown = 20

// lines returns a line for the times and one for the groups, if anything is known of them.
func (l loss) lines() (lines []string) {
	var times []string
	add := func(side string, n neighbour) {
		if n.timestamp != record.NoTimestamp {
			times = append(times, fmt.Sprintf("the record %s is of %s (offset %d)", side, app.TimeText(n.timestamp), n.offset))
		}
	}
	add("before", l.before)
	add("after", l.after)
	if len(times) > 0 {
		lines = append(lines, fmt.Sprintf("%v: %s", l.span, strings.Join(times, ", and ")))
	}
	for i, p := range l.unread {
		if i == maxGroupsShown {
			return append(lines, fmt.Sprintf("%v: -o json lists %s", l.span, app.Plural(int64(len(l.unread)-i), "more group", "more groups")))
		}
		verb, which := "had not", "them"
		if p.Offset > l.first && l.last < 0 { // the log may have ended there
			verb = "may not have"
		}
		if p.Offset > l.first {
			which = span{p.Offset, l.last}.String()
		} else if l.first == l.last {
			which = "it"
		}
		lines = append(lines, fmt.Sprintf("%v: group %q %s consumed %s; it was at offset %d", l.span, p.Group, verb, which, p.Offset))
	}
	return lines
}

func (l loss) emit(a *app.App, partition string) error {
	obj := a.LogObject("lost_offsets", partition).Int("first_offset", l.first)
	app.OptionalInt(obj, "last_offset", l.last)
	app.OptionalInt(obj, "offset_before", l.before.offset)
	obj.Time("time_before", l.before.timestamp)
	app.OptionalInt(obj, "offset_after", l.after.offset)
	obj.Time("time_after", l.after.timestamp).Array("unread_by", func() {
		for _, p := range l.unread {
			obj.Element(func() { obj.Text("group", p.Group).Int("offset", p.Offset) })
		}
	})
	return a.Out.Emit(obj.Bool("groups_known", l.groupsKnown))
}

// lostBy returns the offsets that a repair gives up.
func lostBy(r seglog.RepairReport) (spans []span) {
	for _, d := range r.Removed {
		if (d.LastOffset < 0 || d.LastOffset >= d.FirstOffset) && (d.Kind != "zero_tail" || r.Damage > 0) {
			spans = append(spans, span{d.FirstOffset, d.LastOffset})
		}
	}
	for _, m := range append(slices.Clip(r.Gaps), r.Missing) {
		if m.First < m.Next {
			spans = append(spans, span{m.First, m.Next - 1})
		}
	}
	for i, s := range spans {
		if s.last < 0 && s.first < r.Filled.Next { // the empty batch reaches the end that the log had
			spans[i].last = r.Filled.Next - 1
		}
	}
	if r.EndLost {
		spans = append(spans, span{r.End, -1})
	}
	return spans
}
