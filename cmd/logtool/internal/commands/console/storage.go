package console

import (
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/offsetslog"
)

// This file draws a partition as a strip of its segments, with pins at the offsets that matter.

const (
	// stripRows is the number of partitions on a page.
	stripRows = 20
	// groupTime is how long a page reads groups to draw their positions.
	groupTime = time.Second
)

// groupPins returns the positions of all groups that the user may see.
func (r *request) groupPins() map[offsetslog.TopicPartition][]browse.Pin {
	pins := map[offsetslog.TopicPartition][]browse.Pin{}
	names, err := r.groupNames()
	if err != nil {
		r.notef("The groups cannot be read: %v", err)
	}
	for i, began := 0, time.Now(); i < len(names); i++ {
		if time.Since(began) > groupTime {
			r.notef("Only the first %d of %d groups are drawn.", i, len(names))
			break
		}
		g, err := r.group(names[i])
		if err != nil {
			r.notef("A group is not drawn: %v", err)
			continue
		}
		for _, at := range g.Positions {
			if at.Offset >= 0 {
				pins[at.TopicPartition] = append(pins[at.TopicPartition], browse.Pin{Offset: at.Offset, Kind: "group", Text: app.Escaped(g.Group), URL: g.URL()})
			}
		}
	}
	return pins
}

// draw returns the strip of a partition. groups may be nil.
func (r *request) draw(p *browse.Partition, groups map[offsetslog.TopicPartition][]browse.Pin) *browse.Strip {
	return r.counting.Draw(r.open(p), r.damageOf(p), groups[offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}])
}

// addHolds gives the strips the holds of the groups that the user may see.
func (r *request) addHolds(strips ...*browse.Strip) {
	for _, h := range r.holdsIn(strips) {
		for _, s := range strips {
			if s.P.Topic == h.Topic && s.P.Partition == h.Partition && r.may(describe, onGroup, h.Group) {
				s.Holds = append(s.Holds, h)
			}
		}
	}
}

// holdsIn may also return the holds in other partitions.
func (r *request) holdsIn(strips []*browse.Strip) (all []seglog.GroupHold) {
	if r.live != nil {
		return r.live.Dir.GroupHolds()
	}
	var logs []logdir.Target
	for _, s := range strips {
		logs = append(logs, s.P.Target)
	}
	holds := offsets.ReadHolds(r.ctx, r.run, logs)
	for _, s := range strips {
		if s.Err == nil && len(s.P.RetentionGroups()) > 0 {
			segments, _ := s.P.Log.Segments() // the strip was drawn from them
			all = append(all, holds.Of(s.P.Target, s.P.Log, segments)...)
		}
	}
	return all
}

func (r *request) storagePage() (*response, error) {
	listed, hidden, err := r.listedTopics()
	if err != nil {
		return nil, err
	}
	var partitions []*browse.Partition
	for _, t := range listed {
		partitions = append(partitions, t.Partitions...)
	}
	if len(partitions) > 0 && partitions[0].Broker != nil {
		return nil, browse.ErrNoFiles
	}
	from, to, pager := website.Paged(r.http, "page", len(partitions), stripRows)
	groups := r.groupPins()
	var strips []*browse.Strip
	for _, p := range partitions[from:to] {
		strips = append(strips, r.draw(p, groups))
	}
	r.addHolds(strips...)
	return r.page("storage", "Storage", data{"Strips": strips, "Pager": pager, "Hidden": hidden, "Summary": r.summary()})
}

func (r *request) partitionPage() (*response, error) {
	p, err := r.partition(describe)
	if err != nil {
		return nil, err
	}
	if p.Broker != nil {
		return nil, browse.ErrNoFiles
	}
	mayRead := r.may(read, onTopic, p.Topic)
	d := data{"MayRead": mayRead, "Figures": r.figures(p)}
	if r.query.Has("check") && mayRead {
		if d["Checked"], err = r.check(p); err != nil {
			return nil, err
		}
	}
	s := r.draw(p, r.groupPins())
	r.addHolds(s)
	from, to, pager := website.Paged(r.http, "page", len(s.Segments), pageRows)
	d["Strip"], d["Rows"], d["Pager"] = s, s.Segments[from:to], pager
	if text := r.query.Get("find"); text != "" && s.Err == nil {
		if d["Lookup"], err = r.lookUp(s, text); err != nil {
			return r.refusedForm(err, "partition", p.Name(), d)
		}
	}
	return r.page("partition", p.Name(), d)
}
