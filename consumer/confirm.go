package consumer

// This file tracks which of the records that Poll has returned are done. Only the caller knows that. It confirms them by
// asking for more records, by a commit or by a Seek. Until then the consumer's own commits stay before them.

// handOutLocked notes that Poll returns the records from a place on.
func (p *partition) handOutLocked(from place) { p.unconfirmed, p.atWork = from, true }

// confirmLocked notes that everything below the position is done.
func (p *partition) confirmLocked() { p.atWork = false }

// confirmAllLocked does that for all partitions.
func (c *Consumer) confirmAllLocked() {
	for _, p := range c.mu.order {
		p.confirmLocked()
	}
}

// confirmToLocked notes the offset that the caller commits, so that the commit of Close does not undo it.
func (p *partition) confirmToLocked(o numbered) { p.unconfirmed = place{o.Offset, o.LeaderEpoch} }

// doneLocked returns the commit of what is done in a partition.
func (c *Consumer) doneLocked(p *partition) numbered {
	switch {
	case p.safe != nil:
		return c.number(p, p.safe.Position(), "")
	case p.atWork:
		o := c.number(p, p.unconfirmed.position, "")
		o.LeaderEpoch = p.unconfirmed.epoch
		return o
	}
	return c.number(p, p.position, "")
}
