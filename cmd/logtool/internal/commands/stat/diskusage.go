package stat

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// never is the due time of a segment that retention will not delete.
const never = record.NoTimestamp

// segmentUse is a segment with its retention forecast.
type segmentUse struct {
	seglog.SegmentInfo
	first    int64  // the time of its first record
	due      int64  // when retention deletes it, or never
	expired  bool   // retention deletes it in its next round
	offloads bool   // at the time `due`, only the local files are removed
	part     string // see listing.part
}

// logUse is how one partition uses the disk.
type logUse struct {
	logdir.Target
	segments []segmentUse
	holds    []seglog.GroupHold
	held     string // what holds up retention or compaction, or ""
}

// topicUse is how a topic uses the disk.
type topicUse struct {
	name      string
	settings  logdir.TopicSettings
	logs      []logUse
	size      int64 // on the local disk
	offloaded int64 // the size of the segments that are only in the store

	lastHour, perHour int64 // bytes written
	dueNow, dueInDay  int64 // bytes that retention frees
	nextDue, nextSize int64
	held              app.OrderedSet
	groupBytes        map[string]int64 // what each group of seglog.retention.groups holds
}

// diskUse is what top and report print.
type diskUse struct {
	topics []*topicUse // the largest first
	size   int64
	// until is the end of the "last hour": now, or the last write if no writer is running.
	until int64
}

func measureDiskUse(ctx context.Context, s *selection.Selection) (*diskUse, error) {
	now := s.App.Now().UnixMilli()
	use, topics := &diskUse{until: never}, map[string]*topicUse{}
	holds := offsets.ReadHolds(ctx, s.App, s.Logs)
	err := s.Each(ctx, func(t logdir.Target, log *seglog.Log) error {
		name := cmp.Or(t.Topic, t.Path)
		if topics[name] == nil {
			topics[name] = &topicUse{name: name, settings: retentionOf(s.App, t), nextDue: never, groupBytes: map[string]int64{}}
			use.topics = append(use.topics, topics[name])
		}
		l, err := forecastOf(s.App, t, log, topics[name].settings, holds, now)
		if err != nil {
			return err
		}
		topics[name].add(l, now)
		for _, segment := range l.segments {
			if !segment.Offloaded {
				use.size += segment.Size
			}
			if segment.MaxTimestamp <= now {
				use.until = max(use.until, segment.MaxTimestamp)
			}
		}
		return nil
	})
	if use.until == never || slices.ContainsFunc(s.Homes(), func(d *logdir.Dir) bool { return ondisk.HeldByWriter(s.App.FS, d.Path) }) {
		use.until = now
	}
	for _, topic := range use.topics {
		for _, l := range topic.logs {
			if err == nil {
				err = s.HandleError(ctx, l.Target, addGrowth(ctx, s.App, topic, l, use.until))
			}
		}
	}
	slices.SortStableFunc(use.topics, func(a, b *topicUse) int { return cmp.Compare(b.size, a.size) })
	return use, err
}

// retentionOf returns the settings for the forecast. A single log of a program has no background retention.
func retentionOf(a *app.App, t logdir.Target) logdir.TopicSettings {
	settings := t.Settings()
	if t.Home != nil {
		return settings
	}
	if _, err := a.FS.Stat(filepath.Join(t.Path, layout.SeglogStateName)); err == nil {
		settings.CleanupPolicy = seglog.CleanupNone
	}
	return settings
}

func (u *topicUse) add(l logUse, now int64) {
	u.logs = append(u.logs, l)
	for _, h := range l.holds {
		u.groupBytes[h.Group] += h.Bytes
	}
	u.held.AddIf(l.held != "", l.Name()+": "+l.held)
	for _, s := range l.segments {
		if s.Offloaded {
			u.offloaded += s.Size
			continue
		}
		u.size += s.Size
		switch {
		case s.due == never:
			continue
		case s.expired:
			u.dueNow += s.Size
		case u.nextDue == never || s.due < u.nextDue:
			u.nextDue, u.nextSize = s.due, s.Size
		case s.due == u.nextDue:
			u.nextSize += s.Size
		}
		if s.due <= now+24*hourMs {
			u.dueInDay += s.Size
		}
	}
}

// forecastOf asks the library's retention planner when each segment expires, if nothing more is written.
func forecastOf(a *app.App, t logdir.Target, log *seglog.Log, o logdir.TopicSettings, holds offsets.Holds, now int64) (logUse, error) {
	l := logUse{Target: t}
	infos, err := log.Segments()
	if err != nil {
		return l, err
	}
	l.holds = holds.Of(t, log, infos)
	list := listing{app: a, dir: t.Path, compacted: o.CleanupPolicy.Compacts()}
	defer list.it.Close()
	if d, err := log.Dirtiness(); err == nil && d.FirstDirty > log.Tiers().LocalStart {
		list.firstDirty, list.compacted = d.FirstDirty, true
	}
	facts, policy := ondisk.RetentionFacts(a, log, infos), retention.Unlimited
	if o.CleanupPolicy.Deletes() && t.Topic != brokermeta.MetadataTopic {
		policy = retention.Policy{Bytes: o.RetentionBytes, Time: o.RetentionTime}
	}
	if len(t.OtherReplicas()) > 0 {
		facts.HighWatermark, facts.Replicated = t.Home.Checkpointed(layout.HighWatermarkName, t.Dir)
	}
	outlook, err := facts.Forecast(policy, now)
	if err != nil {
		return l, err
	}
	first := slices.IndexFunc(infos, func(s seglog.SegmentInfo) bool { return !s.Offloaded })
	var local []retention.Outlook // when the segments from `first` on are offloaded
	if o.Tiered && !o.RemoteCopyDisabled {
		if local, err = ondisk.RetentionFacts(a, log, infos[first:]).Forecast(localPolicy(o.Options), now); err != nil {
			return l, err
		}
	}
	var heldByReplicas string
	for i, info := range infos {
		s := segmentUse{SegmentInfo: info, due: never, part: list.part(info)}
		s.first, err = list.firstTime(info)
		if err != nil {
			return l, err
		}
		if info.Offloaded && i > 0 { // an estimate that needs no request
			s.first = min(infos[i-1].MaxTimestamp, info.MaxTimestamp)
		} else if info.Offloaded {
			s.first = info.MaxTimestamp
		}
		deadline := outlook[i].Deadline
		if offsets.Keeps(l.holds, info) {
			deadline = retention.Never
		}
		if local != nil && i >= first && local[i-first].Deadline < deadline {
			deadline, s.offloads = local[i-first].Deadline, true
		}
		switch {
		case outlook[i].Unreplicated:
			heldByReplicas = fmt.Sprintf("the high watermark is at %d: a replica is lagging", facts.HighWatermark)
		case deadline == retention.Immediately:
			s.due, s.expired = now, true
		case deadline != retention.Never:
			s.due, s.expired = deadline, now > deadline
		}
		l.segments = append(l.segments, s)
	}
	l.held = cmp.Or(l.heldByTimes(log, o, now), heldByReplicas, heldByTransaction(log, o, now))
	return l, nil
}

// heldByTimes describes the segment whose timestamps keep expired records from being deleted, if there
// is one.
func (l *logUse) heldByTimes(log *seglog.Log, o logdir.TopicSettings, now int64) string {
	expired := func(ms int64) bool { return ms >= 0 && ms < now-o.RetentionTime.Milliseconds() }
	for i, s := range l.segments {
		if s.due > now && s.MaxTimestamp > now+hourMs {
			what := fmt.Sprint("segment ", s.BaseOffset)
			if at, found, _ := log.OffsetForTime(s.MaxTimestamp); found {
				what = fmt.Sprint("offset ", at.Offset)
			}
			return fmt.Sprintf("%s has a time in the future, %s, which keeps %s", what, app.TimeTextSeconds(s.MaxTimestamp),
				app.Plural(int64(len(l.segments)-i), "segment", "segments"))
		}
	}
	i := slices.IndexFunc(l.segments, func(s segmentUse) bool { return s.due > now })
	switch {
	case i < 0:
	case slices.ContainsFunc(l.segments[i+1:], func(s segmentUse) bool { return expired(s.MaxTimestamp) }):
		return fmt.Sprintf("segment %d has not expired, and blocks the deletion of expired segments after it", l.segments[i].BaseOffset)
	case l.segments[i].Active && expired(l.segments[i].first):
		return "expired records share the active segment with new ones: lower segment.ms"
	}
	return ""
}

func heldByTransaction(log *seglog.Log, o logdir.TopicSettings, now int64) string {
	if !o.CleanupPolicy.Compacts() {
		return ""
	}
	open, _ := log.Transactions() // verify reports the error
	if len(open) == 0 || now-open[0].LastWrite < o.TransactionMaxTimeout.Milliseconds() {
		return ""
	}
	return fmt.Sprintf("an open transaction of producer %d stops compaction at offset %d", open[0].ProducerID, open[0].FirstOffset)
}

// addGrowth adds the bytes that a log received in the hour before until, and its hourly average over
// the preceding day, or over as much of that day as the log still covers.
func addGrowth(ctx context.Context, a *app.App, topic *topicUse, l logUse, until int64) error {
	log, err := logdir.OpenTarget(a, l.Target)
	if err != nil {
		return err
	}
	defer log.Close()
	span := min(max(until-l.segments[0].first, hourMs), 24*hourMs)
	var sums [2]int64
	for i, from := range []int64{until - hourMs, until - span} {
		for _, s := range l.segments {
			n, err := bytesSince(ctx, a, log, s, from, until+hourMs)
			if err != nil {
				return err
			}
			sums[i] += n
		}
	}
	topic.lastHour += sums[0]
	topic.perHour += int64(float64(sums[1]) * hourMs / float64(span))
	return nil
}

// bytesSince returns the size of a segment's batches from a time on. It uses the indexes, and scans the
// segment only if an out-of-order timestamp, or one later than future, would mislead them.
func bytesSince(ctx context.Context, a *app.App, log *seglog.Log, s segmentUse, from, future int64) (n int64, err error) {
	switch from = max(from, 0); {
	case s.MaxTimestamp < from || s.NextOffset <= log.Offsets().Start:
		return 0, nil
	case s.first >= from && s.first <= future:
		return s.Size, nil
	case s.Offloaded && s.MaxTimestamp > future:
		return 0, nil
	case s.Offloaded: // assume a constant rate
		return int64(float64(s.Size) * float64(s.MaxTimestamp-from) / float64(s.MaxTimestamp-s.first)), nil
	}
	if at, found, _ := log.OffsetForTime(from); found && at.Offset >= s.BaseOffset && at.Offset < s.NextOffset && at.Timestamp <= future {
		p := ondisk.NewLocator(a.FS, log.Dir())
		defer p.Close()
		position, err := p.Position(at.Offset)
		return max(0, s.Size-max(0, position)), err
	}
	for b, err := range log.Batches(ctx, max(s.BaseOffset, log.Offsets().Start), &seglog.IterOptions{To: seglog.Before(s.NextOffset), Isolation: seglog.ReadUncommitted}) {
		if err != nil {
			return 0, err
		}
		if b.MaxTimestamp() >= from && b.MaxTimestamp() <= future {
			n += int64(b.Size())
		}
	}
	return n, nil
}

// assumed reports whether Kafka's defaults stand in for the topic's retention.
func (u *topicUse) assumed() bool {
	o := u.settings
	return u.name != brokermeta.MetadataTopic && o.CleanupPolicy.Deletes() && !(o.TimeKnown && o.PolicyKnown)
}

// retentionText formats a topic's retention limits. It flags an assumed value with "?".
func (u *topicUse) retentionText() string {
	var words []string
	o := u.settings
	switch {
	case u.name == brokermeta.MetadataTopic:
		return "snapshots"
	case o.CleanupPolicy == seglog.CleanupNone:
		return "none known"
	case o.CleanupPolicy.Compacts():
		words = append(words, "compact")
	}
	if o.CleanupPolicy.Deletes() && o.RetentionTime >= 0 && o.RetentionTime != seglog.KeepForever {
		words = append(words, durationText(o.RetentionTime.Milliseconds()))
		if u.assumed() {
			words[len(words)-1] += "?"
		}
	}
	if o.CleanupPolicy.Deletes() && o.RetentionBytes >= 0 {
		words = append(words, app.SizeText(o.RetentionBytes))
	}
	text := cmp.Or(strings.Join(words, ", "), "forever")
	if words = nil; o.Tiered && o.LocalRetentionTime > 0 && o.LocalRetentionTime != seglog.KeepForever {
		words = append(words, durationText(o.LocalRetentionTime.Milliseconds()))
	}
	if o.Tiered && o.LocalRetentionBytes > 0 {
		words = append(words, app.SizeText(o.LocalRetentionBytes))
	}
	if words != nil {
		text += "; local " + strings.Join(words, ", ")
	}
	return text
}
