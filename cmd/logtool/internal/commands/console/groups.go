package console

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/share"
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
	path := cmp.Or(r.broker, r.path)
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
	r.closers = append(r.closers, func() { _ = d.Close(nil) }) // page has shown what could not be read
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
		r.notef("The list of groups is incomplete: %v", err)
		r.lacksGroups = true
		r.groupsDamaged = r.groupsDamaged || app.IsDamage(err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !r.may(describe, onGroup, name) }), nil
}

// groupsInDoubt reports whether the groups of this request were read from logs with unreadable parts. It adds their
// damage to r.checks.
func (r *request) groupsInDoubt() bool {
	if r.offsets == nil {
		return false
	}
	problems := r.offsets.Unread()
	if r.live != nil {
		problems = r.live.Server.Groups().Stats().Problems
	}
	if len(problems) == 0 && !r.groupsDamaged {
		return false
	}
	targets, _ := r.targets() // a failure has ended the request before
	for _, t := range targets {
		if t.Broker != nil || t.Topic != offsetslog.Topic && t.Topic != share.Topic {
			continue
		}
		p := r.open(&browse.Partition{Target: t})
		for _, err := range problems {
			if r.live == nil && strings.HasPrefix(err.Error(), p.Name()+": ") { // a server's problems may have been repaired since
				p.Met(-1, errors.Unwrap(err))
			}
		}
		if p.Err == nil {
			r.counting.Count(p, p.Start)
		}
		r.opened[p.Path] = r.may(describe, onTopic, p.Topic)
	}
	return true
}

type group struct {
	offsetslog.GroupDescription
	Undescribed bool // only its name and Err are known
	Share       bool
	Positions   []position
	// These are set by measure.
	Lag    browse.Count
	Oldest int64
	Err    error
	// Unmeasured is the number of partitions that Lag and Oldest leave out, because they cannot be read here.
	Unmeasured int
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
		r.groupsDamaged = r.groupsDamaged || app.IsDamage(err)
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
		if at.Err != nil {
			g.Unmeasured++
		}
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
	if p := t.Numbered(tp.Partition); p != nil && r.open(p).Err == nil {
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
	from, to, pager := website.Paged(r.http, "page", len(names), pageRows)
	var rows []*group
	for _, name := range names[from:to] {
		if g, err := r.group(name); err == nil {
			rows = append(rows, g)
		} else if !errors.Is(err, offsetslog.ErrGroupNotFound) {
			rows = append(rows, &group{GroupDescription: offsetslog.GroupDescription{GroupListing: offsetslog.GroupListing{Group: name}}, Err: err, Undescribed: true})
		}
	}
	r.counting.Began = time.Now()
	for _, g := range rows {
		r.measure(g)
	}
	return r.page("groups", "Groups", data{"Rows": rows, "Pager": pager, "Incomplete": r.lacksGroups})
}

func (r *request) groupOfURL() (*group, error) {
	name := strings.TrimPrefix(r.http.PathValue("group"), "~")
	if err := r.require(describe, onGroup, name); err != nil {
		return nil, err
	}
	return r.group(name)
}

// groupPage shows a group. With the parameter "delete" or "reset" it also has a preview, which changes nothing.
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
	from, to, pager := website.Paged(r.http, "page", len(g.Positions), 2*pageRows)
	d := data{"Group": g, "Rows": g.Positions[from:to], "Pager": pager, "AllTopics": topics}
	if r.query.Has("delete") {
		d["Deletion"], err = r.previewDeletion(g)
	} else if r.query.Has("reset") {
		d["Preview"], err = r.previewReset(g)
	}
	if err != nil {
		return r.refusedForm(err, "group", app.Escaped(g.Group), d)
	}
	return r.page("group", app.Escaped(g.Group), d)
}
