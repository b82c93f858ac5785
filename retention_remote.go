package seglog

import (
	"context"
	"slices"

	"github.com/seglog/seglog/internal/retention"
)

// shippedOf returns the prefix of the planned segments that retention may remove now. Normally it
// excludes segments that are not shipped yet, because removing them would leave a gap in the remote
// history. The caller holds the maintain lock.
func (l *Log) shippedOf(planned []retention.Segment, policy retention.Policy) []retention.Segment {
	s := &l.shipping
	if s.to == nil {
		return planned
	}
	safe := max(s.end.Load(), l.view.Load().localStart())
	first := slices.IndexFunc(planned, func(p retention.Segment) bool { return p.Next > safe })
	waits := first >= 0 && !s.overtake.Load() && s.to.Fenced() == nil
	if s.holdsBack.Store(waits); waits {
		if policy.Time >= 0 {
			s.byTime.Store(true)
		}
		return planned[:first]
	}
	if first >= 0 {
		s.overtaken.Store(true)
	}
	return planned
}

// overtakeShipping handles a full disk: it removes the segments that retention has kept only because
// they were not shipped yet. It reports whether it removed anything. The caller holds no lock.
func (l *Log) overtakeShipping() bool {
	if !l.shipping.holdsBack.Load() {
		return false
	}
	l.shipping.overtake.Store(true)
	defer l.shipping.overtake.Store(false)
	removed, _ := l.applyLimits(context.Background(), l.shipping.byTime.Load()) // the next round of retention reports an error
	if l.shipping.overtaken.Load() && removed.Segments > 0 {
		l.logger().Error("the disk is full, so retention has removed records that the remote store does not have; its history will have a gap",
			"log_start", removed.Start, "shipped_end", l.shipping.end.Load())
	}
	return removed.Segments > 0
}
