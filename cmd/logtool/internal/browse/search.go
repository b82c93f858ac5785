package browse

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/match"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file reads one page of records from one partition, in either direction and within a budget.

const (
	// searchBytes and searchTime are the budget of one request. The page offers to continue.
	searchBytes = 256 << 20
	searchTime  = 500 * time.Millisecond
	// windowBytes is about how much one backward step reads.
	windowBytes = 2 << 20
	// previewBytes is how much of a key or value a list shows.
	previewBytes = 240
)

// Row is a record in a list, or a range that cannot be read.
type Row struct {
	Partition         int32
	Offset, Timestamp int64
	Key, Value        Content
	Headers           int
	Matched           *Header // the header in which the search has found its text
	// State is "aborted", "open", or the type of a marker. It is empty for other records.
	State  string
	Damage string
}

// Search selects records, and keeps track of the budget.
type Search struct {
	Pattern *regexp.Regexp // may be nil
	In      string         // "key", "value" or "header"; anything else stands for all three
	// Key selects the records with exactly this key, unless it is empty. See decoding.Part.Equals.
	Key string
	// Committed leaves out aborted and open transactions. Markers includes the markers.
	Committed, Markers bool
	Decode             *decoding.Decoder // may be nil
	// Undecoded names the first record that did not match, but might have if it could be decoded, and the cause.
	Undecoded string

	pattern  *match.Pattern // of Pattern
	bytes    int            // read so far
	maxBytes int
	deadline time.Time
}

// Selects reports whether the search may leave out records for their content.
func (s *Search) Selects() bool { return s.Pattern != nil || s.Key != "" }

func (s *Search) spent() bool { return s.bytes >= s.maxBytes || time.Now().After(s.deadline) }

// partitionReader reads one partition for a search.
type partitionReader struct {
	*Search
	ctx      context.Context
	p        *Partition
	outcomes logreader.Outcomes
	it       record.Iterator
	open     []seglog.Transaction
	missing  []seglog.OffsetRange
	// unsearched is why the last record that did not match could not be searched, or nil.
	unsearched error

	// firstTime and lastTime are the timestamps of the first and the last record that the last scan has passed, if it has
	// passed any.
	firstTime, lastTime int64
	passed              bool

	// An export needs no previews. It needs its times, the last batch, and the record that was last passed to take.
	times      app.Times
	noPreviews bool
	last       logreader.Bookmark
	matched    *record.Record
	key, value *decoding.Part
}

func (s *Search) reader(ctx context.Context, p *Partition) *partitionReader {
	if s.pattern == nil {
		s.pattern = match.New(s.Pattern)
	}
	s.Decode.SetLog(p.Reader)
	r := &partitionReader{Search: s, ctx: ctx, p: p, outcomes: logreader.NewOutcomes(p.Reader)}
	if p.Stable < p.End {
		r.open, _ = p.Reader.Transactions() // without them, the records of open transactions have no label
	}
	if p.Log != nil {
		stats, _ := p.Log.Stats() // a read reports the error
		for _, m := range stats.Recovery.Missing {
			segments, _ := p.Log.Segments()
			if !slices.ContainsFunc(segments, func(s seglog.SegmentInfo) bool { return !s.Offloaded && s.BaseOffset <= m.First }) {
				r.missing = append(r.missing, m) // a read reports the local losses
			}
		}
	}
	return r
}

func (r *partitionReader) close() {
	r.outcomes.Close()
	r.it.Close()
}

// reading is what a partitionReader has found in one direction.
type reading struct {
	rows []Row
	next int64 // where to continue after all rows
	// time is the timestamp of the record nearest to next, if timed is true.
	time  int64
	timed bool
}

// forward returns the first rows in [from, to), and at most `most`.
func (r *partitionReader) forward(from, to int64, most int) (got reading, err error) {
	got.next, err = r.scan(from, to, r.spent, func(found Row) bool {
		got.rows = append(got.rows, found)
		return len(got.rows) < most
	})
	got.time, got.timed = r.lastTime, r.passed
	return got, err
}

// backward returns the last rows in [from, to), newest first, and at most `most`. A log can only be read forwards, so it
// steps back by windows, whose size follows that of the records.
func (r *partitionReader) backward(from, to int64, most int) (got reading, err error) {
	got.next = to
	for stride, end := int64(PageRows), to; from < to && len(got.rows) < most && (to == end || !r.spent()); {
		var window []Row
		first, before, began := max(from, to-stride), r.bytes, time.Now()
		reached, err := r.scan(first, to, func() bool { return r.bytes-before > 8*windowBytes }, func(found Row) bool {
			window = append(window, found)
			if len(got.rows)+len(window) > most {
				window = window[1:]
			}
			return true
		})
		if err != nil {
			return got, err
		}
		if reached < to {
			stride = max(1, (reached-first)/4)
			continue
		}
		for _, found := range slices.Backward(window) {
			if found.Damage == "" || len(got.rows) == 0 || got.rows[len(got.rows)-1].Damage != found.Damage { // two windows may share it
				got.rows = append(got.rows, found)
			}
		}
		if len(window) > 0 && len(got.rows) >= most-1 {
			got.next, got.time, got.timed = window[0].Offset, window[0].Timestamp, window[0].Damage == ""
			return got, nil
		}
		got.next, to = first, first
		if r.passed {
			got.time, got.timed = r.firstTime, true
		}
		if r.bytes-before < windowBytes && time.Since(began) < searchTime/16 { // decoding can make few bytes slow
			stride = min(4*stride, 1<<40)
		}
	}
	return got, nil
}

// scan passes the rows in [from, to) to take, until take returns false, or until stop returns true after
// a batch. It returns the offset up to which it has read.
func (r *partitionReader) scan(from, to int64, stop func() bool, take func(Row) bool) (next int64, err error) {
	r.passed = false
	if from >= to {
		return from, nil
	}
	next = from
	damaged := func(text string) { take(Row{Partition: r.p.Partition, Offset: min(next, to-1), Damage: text}) }
	passGaps := func(until int64) {
		for _, m := range r.missing {
			if m.First >= next && m.First < until {
				damaged(logfiles.DescribeMissing(vfs.OS, r.p.Log.Dir(), m))
			}
		}
	}
	for b, err := range r.p.watched(r.p.Reader.Batches(r.ctx, from, r.times.Options(to))) {
		if errors.Is(err, seglog.ErrCorrupt) {
			damaged(err.Error())
			continue
		} else if err != nil {
			return next, err
		}
		passGaps(min(to, b.NextOffset()))
		r.bytes += b.Size()
		r.last = logreader.BookmarkOf(b)
		last, err := r.scanBatch(b, from, to, take)
		if errors.Is(err, errRecords) {
			r.p.Met(b.BaseOffset(), err)
			damaged(err.Error())
		} else if err != nil {
			return next, err
		} else if last >= 0 {
			return last + 1, nil
		}
		if next = min(to, b.NextOffset()); stop() {
			return next, nil
		}
	}
	passGaps(to)
	return to, nil
}

var errRecords = errors.New("cannot be decoded")

// scanBatch returns the offset of the row for which take has returned false, or -1.
func (r *partitionReader) scanBatch(b record.Batch, from, to int64, take func(Row) bool) (last int64, err error) {
	if b.IsControl() && !r.Markers {
		return -1, nil
	}
	for rec, err := range b.Records(&r.it) {
		if err != nil {
			return -1, fmt.Errorf("offsets %d to %d %w: %w", b.BaseOffset(), b.LastOffset(), errRecords, err)
		}
		if rec.Offset < from || rec.Offset >= to || !r.times.Has(rec.Timestamp) {
			continue
		}
		if !r.passed {
			r.firstTime = rec.Timestamp
		}
		r.lastTime, r.passed = rec.Timestamp, true
		found, matches := r.match(rec, b.IsControl())
		if !matches && (r.unsearched == nil || r.Undecoded != "") {
			continue
		}
		found.State, err = r.state(b, rec)
		if err != nil || r.Committed && found.State == "aborted" {
			return -1, err
		}
		if !matches {
			r.Undecoded = fmt.Sprintf("offset %d of %s: %.400s", rec.Offset, r.p.Name(), r.unsearched)
		} else if !take(found) {
			return rec.Offset, nil
		}
	}
	return -1, nil
}

// state returns the row.State of a record.
func (r *partitionReader) state(b record.Batch, rec *record.Record) (string, error) {
	if b.IsControl() {
		kind, _, _ := record.ParseControl(rec.Key)
		return kind.String() + " marker", nil
	}
	if b.IsTransactional() && slices.ContainsFunc(r.open, func(t seglog.Transaction) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= rec.Offset
	}) {
		return "open", nil
	}
	aborted, err := r.outcomes.Aborted(r.ctx, b)
	if aborted {
		return "aborted", err
	}
	return "", err
}

// match applies the search to a record. A key or a value with a schema is searched as its JSON, as cat does.
func (r *partitionReader) match(rec *record.Record, control bool) (found Row, matches bool) {
	decoder := r.Decode
	if control {
		decoder = nil
	}
	key, value := decoding.Stored, decoding.Stored
	if r.searches("key") || r.Key != "" {
		key = decoder.Key(rec)
	}
	if r.Key != "" && !key.Equals(rec.Key, r.Key) && (utf8.Valid(rec.Key) || hex.EncodeToString(rec.Key) != r.Key) { // a page shows binary keys in hex
		r.unsearched = key.Unsearched(func(text []byte) bool {
			var decoded decoding.Part
			decoded.JSON = text
			return decoded.Equals(nil, r.Key)
		})
		return found, false
	}
	if r.searches("value") {
		value = decoder.Value(rec)
	}
	keyText, inKey := r.findPart("key", rec.Key, key)
	valueText, inValue := r.findPart("value", rec.Value, value)
	if r.Pattern != nil && inKey == nil && inValue == nil {
		r.unsearched = cmp.Or(value.Unsearched(r.pattern.Matches), key.Unsearched(r.pattern.Matches))
		found.Matched = r.findHeader(rec.Headers)
		if found.Matched == nil {
			return found, false
		}
	}
	if !r.searches("key") {
		key = decoder.Key(rec)
		keyText = key.Or(rec.Key)
	}
	if !r.searches("value") {
		value = decoder.Value(rec)
		valueText = value.Or(rec.Value)
	}
	r.matched, r.key, r.value = rec, key, value
	found.Partition, found.Offset, found.Timestamp, found.Headers = r.p.Partition, rec.Offset, rec.Timestamp, len(rec.Headers)
	if !r.noPreviews {
		found.Key, found.Value = Preview(keyText, inKey).Of(rec.Key, key), Preview(valueText, inValue).Of(rec.Value, value)
	}
	return found, true
}

// findHeader returns the first header that matches by its name, its value or as NAME=VALUE, or nil.
func (s *Search) findHeader(headers []record.Header) *Header {
	if !s.searches("header") {
		return nil
	}
	for _, h := range headers {
		name, inName := s.find("header", []byte(h.Key))
		value, inValue := s.find("header", h.Value)
		if inName != nil || inValue != nil || strings.Contains(s.Pattern.String(), "=") && s.pattern.Matches(slices.Concat([]byte(h.Key), []byte("="), h.Value)) {
			return &Header{Preview(name, inName), Preview(value, inValue)}
		}
	}
	return nil
}

func (s *Search) searches(part string) bool { return s.Pattern != nil && cmp.Or(s.In, part) == part }

// findPart returns an empty range if only another meaning of a part in doubt matches.
func (s *Search) findPart(name string, stored []byte, part *decoding.Part) (text []byte, at []int) {
	text, at = s.find(name, part.Or(stored))
	if at == nil && slices.ContainsFunc(part.Others, s.pattern.Matches) {
		at = []int{0, 0}
	}
	return text, at
}

// find is Pattern.Find for a part of a record.
func (s *Search) find(part string, b []byte) (text []byte, at []int) {
	if b == nil || !s.searches(part) {
		return b, nil
	}
	return s.pattern.Find(b)
}
