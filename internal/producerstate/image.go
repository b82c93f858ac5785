package producerstate

import (
	"encoding/binary"
	"errors"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// An image is an encoding of the complete state, for a recovery that starts in the middle of a
// segment. Kafka's snapshot format is not enough for that, because it keeps only the last of the five
// batches that a producer may retry. All numbers are varints:
//
//	producers  { id  epoch  coordinator epoch  timestamp  first offset and timestamp of the
//	             transaction  batches { last offset  timestamp  last sequence  offset delta } }
//	transactions above the high watermark { first offset  last offset }
//	snapshots that are not written yet { offset  length  bytes }

// AppendImage appends the image of the state to dst.
func (m *Manager) AppendImage(dst []byte, unwritten []*Snapshot) []byte {
	put := func(numbers ...int64) {
		for _, n := range numbers {
			dst = binary.AppendVarint(dst, n)
		}
	}
	put(int64(len(m.all)))
	for _, p := range m.all {
		put(p.id, int64(p.epoch), int64(p.coordinatorEpoch), p.lastTimestamp, p.txnFirst, p.txnStart, int64(p.known))
		for _, b := range p.batches[:p.known] {
			put(b.lastOffset, b.timestamp, int64(b.lastSequence), int64(b.offsetDelta))
		}
	}
	waiting := m.unreplicated.txns[m.unreplicated.gone:]
	put(int64(len(waiting)))
	for _, t := range waiting {
		put(t.first, t.last)
	}
	put(int64(len(unwritten)))
	for _, s := range unwritten {
		put(s.offset, int64(len(s.data)))
		dst = append(dst, s.data...)
	}
	return dst
}

// Image is a parsed image. It can be passed to Restore only once.
type Image struct {
	of        Manager
	unwritten []*Snapshot
}

var errImage = errors.New("saved producer state is damaged")

// ParseImage reads what AppendImage wrote.
func ParseImage(data []byte) (*Image, error) {
	ok := true
	next := func() int64 {
		n, size := binary.Varint(data)
		data, ok = data[max(size, 0):], ok && size > 0
		return n
	}
	image := new(Image)
	m := &image.of
	m.clear(0)
	for n := next(); ok && n > 0; n-- {
		p := m.add(next())
		p.epoch, p.coordinatorEpoch, p.lastTimestamp = int16(next()), int32(next()), next()
		p.txnFirst, p.txnStart, p.known = next(), next(), uint8(next())
		if p.known > remembered || len(m.producers) != len(m.all) {
			return nil, errImage
		}
		for i := range p.known {
			p.batches[i] = batch{next(), next(), int32(next()), int32(next())}
		}
	}
	for n := next(); ok && n > 0; n-- {
		m.unreplicated.add(next(), next())
	}
	for n := next(); ok && n > 0; n-- {
		offset, size := next(), next()
		if offset < 0 || size < 0 || size > int64(len(data)) {
			return nil, errImage
		}
		image.unwritten, data = append(image.unwritten, &Snapshot{offset: offset, data: data[:size]}), data[size:]
	}
	if !ok || len(data) > 0 {
		return nil, errImage
	}
	return image, nil
}

// Restore loads the state from an image that was taken at the offset `end`. It removes the snapshots
// above that offset, and writes the image's unwritten snapshots if disk space allows.
func (m *Manager) Restore(image *Image, end int64) error {
	m.generation++
	err := m.removeDurably(func(offset int64) bool { return offset > end })
	m.clear(0)
	m.producers, m.all, m.unreplicated, m.end = image.of.producers, image.of.all, image.of.unreplicated, end
	m.linkAll()
	m.lastSnapshot, _ = m.LatestSnapshot()
	for _, s := range image.unwritten {
		if err != nil || m.HasSnapshot(s.offset) {
			continue
		}
		s.generation, s.fs, s.path = m.generation, m.opts.FS, filepath.Join(m.dir, layout.SnapshotName(s.offset))
		if err = s.Write(true); err == nil {
			_, err = m.Publish(s)
		}
		if vfs.IsNoSpace(err) {
			err = nil
		}
	}
	return err
}
