package console

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

var plainName = regexp.MustCompile(`^\w`)

// groupURL is the page of a group. A name can be any bytes, so one that a browser would change, such as
// "..", gets a tilde before it.
func groupURL(name string) string {
	if !plainName.MatchString(name) {
		name = "~" + name
	}
	return "/groups/" + url.PathEscape(name)
}

// coordinator returns the groups, or nil if the path has none, such as a single log.
func (r *request) coordinator() (_ *offsets.Dir, err error) {
	if r.offsets != nil {
		return r.offsets, nil
	}
	path := r.path
	if u, err := kafka.ParseURL(path); err == nil && kafka.IsURL(path) {
		path = u.Cluster()
	} else if _, err := r.topics(); err != nil || !r.hasGroups {
		return nil, err
	}
	d, err := offsets.OpenReadOnly(r.ctx, r.run, path)
	if err != nil {
		return nil, err
	}
	r.offsets = d
	r.closers = append(r.closers, func() { _ = d.Close(nil) }) // the pages have shown what could not be read
	return d, nil
}

// groupNames returns the groups that the user may see, sorted.
func (r *request) groupNames() ([]string, error) {
	d, err := r.coordinator()
	if d == nil {
		return nil, err
	}
	names, err := d.Names(r.ctx)
	if err != nil {
		r.notef("Some groups cannot be read: %v", err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !r.may(describe, onGroup, name) }), nil
}

type group struct {
	offsetslog.GroupDescription
	Share     bool
	Positions []position
	// These are set by measure.
	Lag    browse.Count
	Oldest int64
	Err    error
	// Uncommitted names the partitions of the group's topics that have records but no committed offset.
	Uncommitted []string
}

func (g *group) URL() string { return groupURL(g.Group) }

// Topics returns the topics in which the group has a position.
func (g *group) Topics() (names []string) {
	for _, p := range g.Positions {
		names = append(names, p.Topic)
	}
	return slices.Compact(names)
}

// position is a group's committed offset in one partition, or the start offset of a share group.
type position struct {
	offsets.ShareRow
	Unread browse.Count
}

// group reads a group and its positions in the topics that the user may see.
func (r *request) group(name string) (g *group, err error) {
	d, err := r.coordinator()
	if d == nil {
		return nil, cmp.Or(err, error(offsetslog.ErrGroupNotFound))
	}
	g = &group{Oldest: record.NoTimestamp}
	g.GroupDescription, err = d.DescribeGroup(r.ctx, name)
	if err != nil {
		return nil, err
	}
	visible := func(l offsetslog.Lag) bool { return r.may(describe, onTopic, l.Topic) }
	var rows []offsets.ShareRow
	g.Share = g.Type == offsetslog.ShareGroup
	if g.Share {
		rows, g.Err = d.ShareRows(r.ctx, name, visible)
	} else {
		var lags []offsetslog.Lag
		lags, g.Err = d.Lags(r.ctx, name)
		for _, l := range lags {
			if visible(l) {
				rows = append(rows, offsets.ShareRow{Lag: l})
			}
		}
	}
	for _, row := range rows {
		g.Positions = append(g.Positions, position{ShareRow: row})
	}
	return g, nil
}

// measure counts the records that a group has not read, and finds the oldest.
func (r *request) measure(g *group) {
	for i := range g.Positions {
		at := &g.Positions[i]
		r.measurePosition(at, g.Share)
		g.Lag.Add(at.Unread)
		if at.Oldest != record.NoTimestamp && (g.Oldest == record.NoTimestamp || at.Oldest < g.Oldest) {
			g.Oldest = at.Oldest
		}
	}
	topics, committed := g.Topics(), map[offsetslog.TopicPartition]bool{}
	for _, at := range g.Positions {
		committed[at.TopicPartition] = at.Offset >= 0
	}
	for _, m := range g.Members {
		for _, tp := range m.Partitions {
			topics = append(topics, tp.Topic)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		t, _ := r.topicNamed(name) // the positions show the error
		for i := 0; t != nil && i < len(t.Partitions); i++ {
			p := t.Partitions[i]
			if !committed[offsetslog.TopicPartition{Topic: name, Partition: p.Partition}] && r.open(p).Err == nil && p.Start < p.End {
				g.Uncommitted = append(g.Uncommitted, p.Name())
			}
		}
	}
}

func (r *request) measurePosition(at *position, share bool) {
	p := r.partitionOf(at.TopicPartition)
	if !share {
		at.Oldest = record.NoTimestamp
	}
	if p == nil || at.Offset < 0 || at.Err != nil {
		at.Unread = browse.Unread(0, at.Lag.Lag)
		return
	}
	at.Unread = r.counting.Count(p, at.Offset)
	switch {
	case share:
		// The coordinator counts offsets. They are all records if the log has no marker and no gap there.
		exact := !at.Unread.Bound && at.Unread.N == at.End-max(at.Offset, at.Start)
		at.Unread = browse.Count{N: max(0, at.Lag.Lag), Bound: at.Lag.Lag > 0 && !exact}
	case at.Unread.N > 0:
		at.Oldest = r.counting.FirstTime(p, at.Offset)
	}
}

// partitionOf opens a partition. It returns nil if that is not here, or cannot be read.
func (r *request) partitionOf(tp offsetslog.TopicPartition) *browse.Partition {
	t, _ := r.topicNamed(tp.Topic) // the lag in offsets is shown instead
	if p := t.numbered(tp.Partition); p != nil && r.open(p).Err == nil {
		return p
	}
	return nil
}

func (r *request) groupsPage() (*response, error) {
	names, err := r.groupNames()
	if err != nil {
		return nil, err
	}
	filter := strings.ToLower(strings.TrimSpace(r.query.Get("filter")))
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(strings.ToLower(name), filter) })
	from, to, pager := r.paged("page", len(names), pageRows)
	var rows []*group
	for _, name := range names[from:to] {
		if g, err := r.group(name); err == nil {
			rows = append(rows, g)
		} else if !errors.Is(err, offsetslog.ErrGroupNotFound) {
			r.notef("%v", err)
		}
	}
	r.counting.Began = time.Now()
	for _, g := range rows {
		r.measure(g)
	}
	return r.page("groups", "Groups", data{"Rows": rows, "Pager": pager})
}

func (r *request) groupOfURL() (*group, error) {
	name := strings.TrimPrefix(r.http.PathValue("group"), "~")
	if err := r.require(describe, onGroup, name); err != nil {
		return nil, err
	}
	return r.group(name)
}

// groupPage shows a group. With the parameter "reset" it also previews a reset, which changes nothing.
func (r *request) groupPage() (*response, error) {
	g, err := r.groupOfURL()
	if err != nil {
		return nil, err
	}
	r.counting.Began = time.Now()
	r.measure(g)
	topics, err := r.topics()
	if err != nil {
		return nil, err
	}
	from, to, pager := r.paged("page", len(g.Positions), 2*pageRows)
	d := data{"Group": g, "Rows": g.Positions[from:to], "Pager": pager, "AllTopics": topics}
	if r.query.Has("reset") {
		if d["Preview"], err = r.previewReset(g); err != nil {
			return r.refusedForm(err, "group", app.Escaped(g.Group), d)
		}
	}
	return r.page("group", app.Escaped(g.Group), d)
}

// resetRow is what a reset would do in one partition.
type resetRow struct {
	offsetslog.ResetRow
	Unread browse.Count
}

func (r *request) resetTarget() (offsetslog.Target, error) {
	text := strings.TrimSpace(r.query.Get("to"))
	kind := r.query.Get("reset")
	if text != "" && (kind == "earliest" || kind == "latest") {
		return offsetslog.Target{}, app.UsageErrorf("choose whether %.100q is a time, an offset or a distance, or leave that field empty", text)
	}
	switch kind {
	case "earliest":
		return offsetslog.ToEarliest(), nil
	case "latest":
		return offsetslog.ToLatest(), nil
	case "offset":
		n, err := number("the offset", cmp.Or(text, "missing"), 0, math.MaxInt64)
		return offsetslog.ToOffset(n), err
	case "shift":
		n, err := number("the distance", cmp.Or(strings.TrimLeft(text, "+-"), "missing"), 0, math.MaxInt64)
		if strings.HasPrefix(text, "-") {
			n = -n
		}
		return offsetslog.ShiftBy(n), err
	case "time":
		ms, err := app.ParseTime(text, r.run.Now())
		if err != nil {
			err = app.UsageErrorf("the time %.100q: %v", text, err)
		} else {
			r.notef("The time is %s.", app.TimeText(ms))
		}
		return offsetslog.ToTime(time.UnixMilli(ms)), err
	}
	return offsetslog.Target{}, app.UsageErrorf("choose where to reset the group to")
}

func (r *request) previewReset(g *group) (rows []resetRow, err error) {
	req := offsetslog.ResetRequest{Group: g.Group, Clamp: true}
	req.To, err = r.resetTarget()
	if err != nil {
		return nil, err
	}
	if name := r.query.Get("topic"); name == "" {
		for _, at := range g.Positions {
			req.Partitions = append(req.Partitions, at.TopicPartition)
		}
	} else if t, _ := r.topicNamed(name); t != nil {
		for _, p := range t.Partitions {
			req.Partitions = append(req.Partitions, offsetslog.TopicPartition{Topic: name, Partition: p.Partition})
		}
	}
	if len(req.Partitions) == 0 {
		return nil, app.UsageErrorf("the group has no offsets to reset: choose a topic that exists")
	}
	planned, err := r.offsets.ResetGroup(r.ctx, req)
	for _, row := range planned {
		lag := browse.Unread(0, row.Lag)
		if p := r.partitionOf(row.Before.TopicPartition); p != nil && row.Err == nil && !g.Share {
			lag = r.counting.Count(p, row.Offset)
		}
		rows = append(rows, resetRow{row, lag})
	}
	return rows, err
}

// resetGroup commits exactly the offsets that the preview has shown.
func (r *request) resetGroup() (*response, error) {
	if r.live == nil {
		return nil, errReadOnly
	}
	g, err := r.groupOfURL()
	if err != nil {
		return nil, err
	}
	req, to := offsetslog.ResetRequest{Group: g.Group}, map[offsetslog.TopicPartition]int64{}
	for _, text := range r.http.PostForm["offset"] {
		var tp offsetslog.TopicPartition
		var offset int64
		if _, err := fmt.Sscan(text, &tp.Topic, &tp.Partition, &offset); err != nil {
			return nil, app.UsageErrorf("the offset is %.300q, want TOPIC PARTITION OFFSET", text)
		}
		req.Partitions, to[tp] = append(req.Partitions, tp), offset
	}
	if len(to) == 0 {
		return nil, app.UsageErrorf("the form has no offsets")
	}
	req.To = offsetslog.ToOffsets(to)
	// The first round changes nothing. So a preview that has become out of date changes no partition.
	for _, execute := range []bool{false, true} {
		req.Execute = execute
		rows, err := r.offsets.ResetGroup(r.ctx, req)
		for _, row := range rows {
			if row.Err != nil && err == nil {
				err = app.UsageErrorf("%s-%d: %w", row.Before.Topic, row.Before.Partition, row.Err)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	r.logChange("reset a group", "group", g.Group, "partitions", len(to))
	return redirect(g.URL() + "?done=reset"), nil
}
