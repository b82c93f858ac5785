package rewound

import (
	"io"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Producers has the transactional producers whose batches a truncation has removed, by producer id.
type Producers map[int64]Marker

// Marker is the first marker that a producer has lost. The zero value means none.
type Marker struct {
	Offset int64 `json:",omitempty"`
	Epoch  int16 `json:",omitempty"`
	Commit bool  `json:",omitempty"`
}

// maxMarkerBytes is above the size of a marker's batch, which is 78 bytes.
const maxMarkerBytes = 96

// add keeps the marker with the lower offset.
func (p Producers) add(id int64, m Marker) {
	if first := p[id]; first.Offset == 0 || (m.Offset != 0 && m.Offset < first.Offset) {
		p[id] = m
	}
}

// Collect adds the batches of an acquired segment from offset on. After an error, later segments must not be added,
// because their markers may not be the first.
func (p Producers) Collect(s *segment.Segment, offset int64) error {
	var scan segment.Scanner
	err := s.SeekOffset(&scan, max(offset, s.Base()))
	for err == nil {
		if err = p.collectBatch(&scan); err == nil {
			scan.Advance()
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func (p Producers) collectBatch(scan *segment.Scanner) error {
	h, err := scan.Header()
	if err != nil || !h.Transactional {
		return err
	}
	p.add(h.ProducerID, Marker{})
	if h.Size > maxMarkerBytes { // damage in such a batch does not matter
		return nil
	}
	b, err := scan.Checked()
	if err != nil || !b.IsControl() {
		return err
	}
	var it record.Iterator
	defer it.Close()
	for r, err := range b.Records(&it) {
		if err != nil {
			return err
		}
		kind, _, err := record.ParseControl(r.Key)
		if err != nil {
			return err
		}
		if kind == record.Commit || kind == record.Abort {
			p.add(h.ProducerID, Marker{r.Offset, b.ProducerEpoch(), kind == record.Commit})
		}
	}
	return nil
}

// MarkerOf returns the marker that truncations have removed from a transaction which is open in a log.
func MarkerOf(pending []Rewind, log string, producerID int64, epoch int16, firstOffset int64) (m Marker, found bool) {
	first := Producers{}
	for _, r := range pending {
		m := r.Producers[producerID]
		switch {
		case r.Log != log:
		case !r.Truncated: // it may have taken an earlier marker
			return Marker{}, false
		case m.Offset > firstOffset && m.Epoch >= epoch:
			first.add(producerID, m)
		}
	}
	m, found = first[producerID]
	return m, found
}
