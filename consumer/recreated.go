package consumer

import (
	"fmt"

	"github.com/seglog/seglog"
)

// ErrRecreated says that a partition was deleted and created again while the consumer had
// a position in it. The consumer goes on at the start of the new partition and passes this
// error to Events.Reset. With OffsetReset None, Poll returns it until you seek. It matches
// seglog.ErrOffsetOutOfRange.
var ErrRecreated = fmt.Errorf("%w: the partition was deleted and created again", seglog.ErrOffsetOutOfRange)

// placeLocked sets a place in the partition as it exists now.
func (c *Consumer) placeLocked(p *partition, to place) {
	p.setLocked(to)
	p.of = c.dir.Incarnation(p.Topic, p.Partition)
}

func replaced(was, is seglog.Incarnation) bool {
	if was.Serial == 0 || is.Serial == 0 {
		return false
	}
	return was.Serial != is.Serial || otherTopic(was.TopicID, is.TopicID)
}

func otherTopic(a, b [16]byte) bool { return a != b && a != [16]byte{} && b != [16]byte{} }

// recreated reports whether the place belongs to an earlier partition of the same name.
func (c *Consumer) recreated(p *partition) bool {
	now := c.dir.Incarnation(p.Topic, p.Partition)
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.of.Serial == 0 { // Seek came before the partition existed
		p.of = now
	}
	return replaced(p.of, now)
}

// restart moves to the start of a recreated partition, also with OffsetReset Latest: all of
// its records were written while the consumer was reading.
func (c *Consumer) restart(f *fetched, log *seglog.Log) error {
	cause := &PartitionError{f.p.TopicPartition, f.from.position, ErrRecreated}
	if c.opts.OffsetReset == None {
		return cause
	}
	start := log.Offsets().Start
	if c.settle(f.p, f.seeks, place{start, -1}) {
		c.reportReset(f.p.TopicPartition, f.from.position, start, cause)
	}
	c.wakeUp()
	return nil
}
