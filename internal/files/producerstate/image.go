package producerstate

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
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
	put := func(numbers ...int64) { dst = appendVarints(dst, numbers...) }
	put(int64(len(m.all)))
	for _, p := range m.all {
		put(p.id, int64(p.epoch), int64(p.coordinatorEpoch), p.lastTimestamp, p.txnFirst, p.txnStart)
		dst = p.appendBatches(dst)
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

func appendVarints(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// varints reads what appendVarints wrote.
type varints struct {
	data   []byte
	failed bool
}

func (r *varints) next() int64 {
	n, size := binary.Varint(r.data)
	r.data, r.failed = r.data[max(size, 0):], r.failed || size <= 0
	return n
}

func (p *producer) appendBatches(dst []byte) []byte {
	dst = appendVarints(dst, int64(p.known))
	for _, b := range p.batches[:p.known] {
		dst = appendVarints(dst, b.lastOffset, b.timestamp, int64(b.lastSequence), int64(b.offsetDelta))
	}
	return dst
}

func (p *producer) readBatches(r *varints) {
	known := r.next()
	if known < 0 || known > remembered {
		r.failed = true
		return
	}
	p.known = uint8(known)
	for i := range p.known {
		p.batches[i] = batch{r.next(), r.next(), int32(r.next()), int32(r.next())}
	}
}

// Image is a parsed image. It can be passed to Restore only once.
type Image struct {
	of        Manager
	unwritten []*Snapshot
}

var errImage = errors.New("saved producer state is damaged")

// ParseImage reads what AppendImage wrote.
func ParseImage(data []byte) (*Image, error) {
	r := &varints{data: data}
	next := r.next
	image := new(Image)
	m := &image.of
	m.clear(0)
	for n := next(); !r.failed && n > 0; n-- {
		p := m.add(next())
		p.epoch, p.coordinatorEpoch, p.lastTimestamp = int16(next()), int32(next()), next()
		p.txnFirst, p.txnStart = next(), next()
		p.readBatches(r)
		if len(m.producers) != len(m.all) {
			return nil, errImage
		}
	}
	for n := next(); !r.failed && n > 0; n-- {
		m.unreplicated.add(next(), next())
	}
	for n := next(); !r.failed && n > 0; n-- {
		offset, size := next(), next()
		if offset < 0 || size < 0 || size > int64(len(r.data)) {
			return nil, errImage
		}
		image.unwritten, r.data = append(image.unwritten, &Snapshot{offset: offset, data: r.data[:size]}), r.data[size:]
	}
	if r.failed || len(r.data) > 0 {
		return nil, errImage
	}
	return image, nil
}

// Restore loads the state from an image that was taken at the offset `end`. It removes the snapshots
// above that offset, and writes the image's unwritten snapshots if disk space allows. A read-only Manager changes no file.
func (m *Manager) Restore(image *Image, end int64) error {
	m.generation++
	err := m.removeDurably(func(offset int64) bool { return offset > end })
	m.clear(0)
	m.producers, m.all, m.unreplicated, m.end = image.of.producers, image.of.all, image.of.unreplicated, end
	m.linkAll()
	m.lastSnapshot, _ = m.LatestSnapshot()
	for _, p := range m.all { // the image does not say when they last wrote
		p.safeUntil = time.Since(m.began) + m.retryWindow()
	}
	if m.opts.ReadOnly {
		return err
	}
	if len(image.unwritten) > 0 {
		m.captureRecent()
	}
	for _, s := range image.unwritten {
		if err != nil || m.HasSnapshot(s.offset) {
			continue
		}
		s.generation, s.fs, s.path = m.generation, m.opts.FS, filepath.Join(m.dir, layout.SnapshotName(s.offset))
		s.recent = m.recent
		if err = s.Write(true); err == nil {
			_, err = m.Publish(s)
		}
		if vfs.IsNoSpace(err) {
			err = nil
		}
	}
	return err
}
