package verify

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/record"
)

// openIndexes opens those index files of the segment that exist.
func (s *segmentCheck) openIndexes() error {
	open := func(e *indexfile.Reader, kind layout.Kind, size int, padded bool) error {
		name := layout.SegmentFileName(kind, s.base, layout.Live) + s.suffix
		return e.Open(s.v.opts.FS, s.path(name), name, size, padded)
	}
	s.offsets, s.times, s.txns = newIndexCheck(s), newTimeIndexCheck(s), newTxnCheck(s)
	err := errors.Join(
		open(&s.offsets.Reader, layout.OffsetIndex, indexfile.OffsetEntrySize, true),
		open(&s.times.Reader, layout.TimeIndex, indexfile.TimeEntrySize, true),
		open(&s.txns.Reader, layout.TxnIndex, txnindex.EntrySize, false),
	)
	for _, start := range []func() error{s.offsets.begin, s.times.begin, s.txns.begin} {
		if err == nil {
			err = start()
		}
	}
	if err != nil {
		s.closeIndexes()
	}
	return err
}

func (s *segmentCheck) closeIndexes() {
	// The files were only read, so errors from Close can be ignored.
	_, _, _ = s.offsets.Close(), s.times.Close(), s.txns.Close()
	s.times.again.Close()
	s.txns.it.Close()
}

// readIndexes checks the indexes by themselves, when there is no log file to compare them with.
func (s *segmentCheck) readIndexes() error {
	for _, x := range []interface {
		ended() bool
		advance() error
	}{&s.offsets, &s.times, &s.txns} {
		for !x.ended() {
			if err := x.advance(); err != nil {
				return err
			}
		}
	}
	return errors.Join(s.offsets.more(), s.times.more(), s.txns.more())
}

func (e *entries) ended() bool { return !e.have }

func (s *segmentCheck) finishIndexes() error {
	if err := s.offsets.finish(); err != nil {
		return err
	}
	return s.times.finish()
}

// entries holds the state and methods that the checks of all three kinds of index share.
type entries struct {
	indexfile.Reader
	s    *segmentCheck
	of   layout.Kind
	kind string // prefix of Problem.Kind

	parse func(b []byte) pair
	words string // format string that describes a pair in messages

	// `entry` is the current entry, valid if `have` is true. `next` is the number of the following
	// entry.
	entry pair
	have  bool
	next  int64

	// `last` is the latest accepted entry, and lastNumber is its number. `before` is the accepted
	// entry that precedes `last`. `sound` counts the accepted entries, so `last` is valid if sound >=
	// 1, and `before` is valid if sound >= 2.
	last, before pair
	lastNumber   int64
	sound        int64

	alike map[string]int
}

// pair is an index entry: a sort key and a value. Keys increase from entry to entry, and values never
// decrease. Offsets in a pair are absolute, not relative to the segment. Negative numbers are invalid.
type pair struct{ key, value int64 }

func (p pair) follows(last pair) bool { return p.key > last.key && p.value >= last.value }

// begin checks the file as a whole and moves to the first entry.
func (e *entries) begin() error {
	if e.File == nil {
		return nil
	}
	if e.s.left || e.Count == 1 && e.s.isEmpty() {
		if err := e.PadSingleZero(); err != nil {
			return err
		}
	}
	if err := e.form(); err != nil {
		return err
	}
	return e.advance()
}

// isEmpty reports whether the log file, which is opened after the indexes, has no bytes.
func (s *segmentCheck) isEmpty() bool {
	info, err := s.v.opts.FS.Stat(s.path(s.name))
	return err == nil && info.Size() == 0
}

// advance moves to the next entry that is valid and in order, and reports the entries that it skips.
func (e *entries) advance() error {
	for e.have = false; e.next < e.Count && !e.have; e.next++ {
		p, err := e.read(e.next)
		if err == nil {
			err = e.admit(p)
		}
		if indexfile.IsEOF(err) && e.s.v.writer() {
			e.Count = e.next // truncated concurrently
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *entries) read(i int64) (pair, error) {
	b, err := e.At(i)
	if err != nil {
		return pair{}, err
	}
	return e.parse(b), nil
}

// admit makes p, entry number e.next, the current entry if p is valid and in order. If p is out of
// order with the previous entry, either entry may be the damaged one. The previous entry is blamed if
// it is also out of order with the entry after p.
func (e *entries) admit(p pair) error {
	if e.next == e.Count-1 && e.sound > 0 && !(e.sensible(p) && p.follows(e.last)) && e.s.live() {
		return nil // a writer may have stored only part of the last entry so far
	}
	switch {
	case !e.sensible(p):
		return e.bad(Damage, "entry", e.next, -1, e.words+": invalid entry", p.key, p.value)
	case e.sound == 0 || p.follows(e.last):
		e.before = e.last
	default:
		blameLast := e.sound == 1 || p.follows(e.before)
		if blameLast && e.next+1 < e.Count {
			third, err := e.read(e.next + 1)
			if err != nil {
				return err
			}
			blameLast = !third.follows(e.last)
		} else {
			blameLast = false
		}
		if !blameLast {
			return e.bad(Damage, "order", e.next, e.offsetOf(p), e.words+": not above entry %d, "+e.words,
				p.key, p.value, e.lastNumber, e.last.key, e.last.value)
		}
		err := e.bad(Damage, "order", e.lastNumber, e.offsetOf(e.last), e.words+": not below entry %d, "+e.words,
			e.last.key, e.last.value, e.next, p.key, p.value)
		if err != nil {
			return err
		}
	}
	e.entry, e.have = p, true
	e.last, e.lastNumber = p, e.next
	e.sound++
	return nil
}

// offsetOf returns the offset that an entry refers to.
func (e *entries) offsetOf(p pair) int64 {
	if e.of == layout.TimeIndex {
		return p.value
	}
	return p.key
}

func (e *entries) sensible(p pair) bool {
	if e.of == layout.TimeIndex {
		return p.key >= 0 && p.value >= e.s.base
	}
	return p.key >= e.s.base && p.value >= 0
}

// maxAlike is how many problems of one kind are reported individually for an index file. Without the
// limit, an index from another log would flood the report.
const maxAlike = 100

// bad reports a problem in entry i, which refers to the given offset.
func (e *entries) bad(severity Severity, kind string, i, offset int64, detail string, args ...any) error {
	return e.badTo(e.s.emit, severity, kind, i, offset, detail, args...)
}

// badTo is like bad, and passes the problem to emit.
func (e *entries) badTo(emit func(layout.Kind, Problem) error, severity Severity, kind string, i, offset int64, detail string, args ...any) error {
	if e.alike == nil {
		e.alike = map[string]int{}
	}
	e.alike[kind]++
	if e.alike[kind] > maxAlike {
		return nil
	}
	return emit(e.of, Problem{
		Severity: severity, Kind: e.kind + "_" + kind, File: e.Name,
		Position: i * int64(e.Size), Offset: offset, Entry: int(i), Detail: fmt.Sprintf(detail, args...),
	})
}

// whole reports a problem of the file as a whole.
func (e *entries) whole(severity Severity, kind, detail string, args ...any) error {
	return e.s.emit(e.of, Problem{
		Severity: severity, Kind: e.kind + "_" + kind, File: e.fileName(),
		Position: -1, Offset: -1, Entry: -1, Detail: fmt.Sprintf(detail, args...),
	})
}

func (e *entries) fileName() string {
	return layout.SegmentFileName(e.of, e.s.base, layout.Live) + e.s.suffix
}

// form checks the file's length and padding, without reading entries.
func (e *entries) form() error {
	if e.TooLong {
		return e.whole(Damage, "too_long", "%d bytes is too large for an index of this segment; reindex rebuilds it", e.Length)
	}
	if rest := e.Length % int64(e.Size); e.File != nil && rest != 0 {
		err := e.whole(Damage, "odd_length", "length %d is not a multiple of %d", e.Length, e.Size)
		if err != nil {
			return err
		}
	}
	if e.Padding == 0 {
		return nil
	}
	severity := Warning
	if e.s.last {
		severity = Note
	}
	return e.whole(severity, "padding", "%s after %s", count(e.Padding, "zero entry", "zero entries"), count(e.Count, "entry", "entries"))
}

// more reports how many problems maxAlike suppressed.
func (e *entries) more() error {
	for _, kind := range slices.Sorted(maps.Keys(e.alike)) {
		n := e.alike[kind]
		if n <= maxAlike {
			continue
		}
		if err := e.whole(Damage, kind, "%s more like these", count(int64(n-maxAlike), "entry", "entries")); err != nil {
			return err
		}
	}
	return nil
}

func count(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// pastEnd returns the severity of an entry that points past the end of the log, and whether to report
// the entry. After a torn tail this is only a warning, because a crash may have kept the entry and
// lost the batch.
func (e *entries) pastEnd() (severity Severity, emit bool) {
	if e.s.last && e.s.torn {
		return Warning, !e.s.live()
	}
	return Damage, !e.s.live()
}

// indexCheck compares an offset index with the log.
type indexCheck struct{ entries }

func newIndexCheck(s *segmentCheck) indexCheck {
	return indexCheck{entries{
		s: s, of: layout.OffsetIndex, kind: "index", words: "offset %d at position %d",
		parse: func(b []byte) pair {
			offset, position := indexfile.OffsetEntry(b, s.base)
			return pair{offset, position}
		},
	}}
}

// batch checks the entries whose position is <= pos against b, a valid batch at position pos. `begins`
// is the first offset of b.
func (x *indexCheck) batch(pos, begins int64, b record.Batch) error {
	for x.have && x.entry.value <= pos {
		var err error
		switch {
		case x.entry.value < pos:
			err = x.bad(Damage, "position", x.next-1, x.entry.key, "position %d does not start a batch", x.entry.value)
		case begins > x.entry.key:
			emit := x.s.emit
			if x.s.thinned { // this stays damage after a crash, because nothing else shows a base offset that is too high
				emit = x.s.emitUnchanged
			}
			err = x.badTo(emit, Damage, "position", x.next-1, x.entry.key, "offset %d is below the batch at position %d, which begins at %d",
				x.entry.key, pos, begins)
		}
		if err != nil {
			return err
		}
		if err := x.advance(); err != nil {
			return err
		}
	}
	return nil
}

// hole checks the entries up to the end of a byte range that holds no valid batch.
func (x *indexCheck) hole(pos, end int64) error {
	for x.have && x.entry.value < end {
		severity, emit := Damage, true
		if end == x.s.end {
			severity, emit = x.pastEnd()
		}
		if x.entry.value < pos {
			severity, emit = Damage, true
		}
		if emit {
			err := x.bad(severity, "position", x.next-1, x.entry.key, "position %d does not start a readable batch", x.entry.value)
			if err != nil {
				return err
			}
		}
		if err := x.advance(); err != nil {
			return err
		}
	}
	return nil
}

// finish checks the remaining entries against the end of the log.
func (x *indexCheck) finish() error {
	if x.File == nil {
		if x.s.bytes == 0 {
			return nil
		}
		return x.whole(Warning, "missing", "missing for a segment of %d bytes: look-ups scan the segment from its start", x.s.bytes)
	}
	severity, emit := x.pastEnd()
	for x.have {
		if emit {
			err := x.bad(severity, "position", x.next-1, x.entry.key, "position %d is past the end of the log, which ends at %d", x.entry.value, x.s.end)
			if err != nil {
				return err
			}
		}
		if err := x.advance(); err != nil {
			return err
		}
	}
	if emit && x.sound > 0 && x.last.key >= x.s.next && (x.s.unreadable == 0 || x.s.torn) {
		err := x.bad(severity, "offset", x.lastNumber, x.last.key, "offset %d is past the end of the segment, which ends at %d", x.last.key, x.s.next-1)
		if err != nil {
			return err
		}
	}
	// An empty index is normal if the segment is no larger than the default index interval.
	if x.Count == 0 && x.s.lastPos > defaultIndexInterval && !x.s.live() {
		err := x.whole(Warning, "empty", "no entries for a segment of %d bytes: look-ups scan the segment from its start", x.s.bytes)
		if err != nil {
			return err
		}
	}
	return x.more()
}

const defaultIndexInterval = 4096
