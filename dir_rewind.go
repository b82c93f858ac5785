package seglog

import (
	"errors"

	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// OnRewind registers the function that the Dir calls when a partition may have lost acknowledged records. Unless
// `wait` is true, the partition is being opened, and f must not wait for a coordinator. offsetslog.Open calls it.
func (d *Dir) OnRewind(f func(wait bool) error) { d.onRewind.Store(&f) }

// announceRewinds reports the new rewinds of a partition that is being opened, and tells the coordinators.
func (p *partition) announceRewinds(wait bool) error {
	if p.dir.opts.ReadOnly || !p.dir.exists(p.dir.file(layout.RewoundName)) {
		return nil
	}
	_, err := deletions.ChangeRewinds(p.dir.opts.FS, p.dir.path, func(all []deletions.Rewind) []deletions.Rewind {
		for i, r := range all {
			if r.Log == p.String() && !r.Opened {
				p.logRewind(r.End)
				all[i].Opened = true
			}
		}
		return all
	})
	if err != nil && !vfs.IsNoSpace(err) { // a log must open on a full disk
		return err
	} else if f := p.dir.onRewind.Load(); f != nil {
		return (*f)(wait)
	}
	return nil
}

// logRewind logs a rewind. That of Dir.Repair does not affect health, because the operator has its report.
func (p *partition) logRewind(end int64) {
	logger := p.dir.logger().With("topic", p.topic, "partition", p.partition, "continues_at", end)
	if aside := p.setAside.Load(); aside != nil && errors.Is(aside.err, ErrOffline) {
		logger.Warn("a repair has given up records, so clients are reset")
	} else {
		logger.Warn("a partition may have lost acknowledged records")
	}
}
