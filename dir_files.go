package seglog

// boundOpen closes segments of logs that were not used for longest, if too many are
// open, and reports whether it should be called again with wait. Then it syncs logs to
// close them, and waits for another who is at it if there are far too many: no segment
// is acquired, and no lock of a log held, since whoever syncs may wait for either. Without
// wait it waits for nobody.
//
// What was used is known by a bit for each segment that reading sets and boundOpen
// clears, as a clock's hand does in a page cache: reading takes no lock for it.
func (d *Dir) boundOpen(wait bool) (tooMany bool) {
	limit := int64(d.opts.MaxOpenSegments)
	open := d.open.Load()
	if open <= limit {
		return false
	}
	if open > limit+limit/8 && wait {
		d.reclaiming.Lock()
	} else if !d.reclaiming.TryLock() {
		return open > limit+limit/8
	}
	defer d.reclaiming.Unlock()
	d.reclaimLocked(limit-limit/8, wait)
	return d.open.Load() > limit
}

// reclaimLocked closes until no more than target are open. The first round over the
// logs closes what was not used since the last time, the second what is not in use, the
// third, if there may be one, syncs what is not synced to close that.
func (d *Dir) reclaimLocked(target int64, flush bool) {
	all := d.all()
	rounds := 2
	if flush {
		rounds = 3
	}
	for round := range rounds {
		for range all {
			if d.open.Load() <= target {
				return
			}
			d.hand = (d.hand + 1) % len(all)
			if l := all[d.hand].log.Load(); l != nil && l.opened.Load() > 0 {
				l.park(round == 2)
			}
		}
	}
}

// freeSpace removes at once what nobody can read any more, whatever the delay and the rate of
// removals say. It reports whether there was anything.
func (d *Dir) freeSpace() (some bool) {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil {
			some = l.removeUnreadable() || some
		}
	}
	return d.removeAllNow() || some
}
