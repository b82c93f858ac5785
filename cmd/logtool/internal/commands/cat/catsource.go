package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// source reads the requested records of one log.
type source struct {
	*catter
	logdir.Target
	log         logdir.Reader
	locator     logdir.Locator
	flat        *storefs.Flat // may be nil
	outcomes    logdir.Outcomes
	decoder     *decoding.Decoder
	topicID     checkpoint.UUID // this and the next two fields are only for --follow
	revision    string
	truncations seglog.TruncationWatch

	next, to     int64 // the remaining offset range
	since, until int64 // the requested time range
	late         bool  // a record at or after until was seen
	heldPasses   int   // how many passes in a row an open transaction has kept from advancing
	scanned      int   // bytes read by the last scan
	consumed     int64 // for --group: all below this offset was printed or filtered out; -1 at first
	awaited      int64 // the offset N of --from N, until the scan has reached a record; otherwise -1
}

// hit is a record that is to be printed, or one that could not be searched.
type hit struct {
	record.Record
	aborted, open bool // of its transaction
	control       bool
	key, value    decoding.Part
	unsearched    error // why it is unknown whether the record matches
}

// partsBytes is about the size of a hit without its record and its JSON.
const partsBytes = 400

// errEnough ends a scan at --limit.
var errEnough = errors.New("enough records")

func (c *catter) openSource(t logdir.Target) (*source, error) {
	if t.File != "" && !logdir.IsLogFile(t.File) {
		return nil, app.Hint(fmt.Errorf("%s has no record batch at its beginning, and is no file of a log", t.File),
			"if it is compressed, an archive or a pipe, save its segment as a file")
	}
	if c.follow && t.File != "" {
		c.app.Warnf("--follow ends with the segment %s; to follow the log, name %s", t.File, t.Path)
	} else if t.File == "" && t.Broker == nil && !t.Implicit {
		logdir.WarnOfRenamed(c.app, t.Path)
	}
	log, err := logdir.OpenReader(c.app, t)
	if err != nil {
		return nil, err
	}
	s := &source{catter: c, Target: t, log: log, locator: logdir.NewLocator(c.app.FS, t.Path),
		outcomes: logdir.NewOutcomes(log), since: math.MinInt64, until: math.MaxInt64, consumed: -1, awaited: -1, decoder: c.decoderOf(t, log)}
	if err := cmp.Or(s.bound(), s.locateOffloaded()); err != nil {
		s.close()
		return nil, err
	}
	if c.follow {
		s.topicID = t.TopicID(c.app)
		if log, ok := s.log.(*seglog.Log); ok {
			s.revision, s.truncations = log.Revision(0), log.Hooks().WatchTruncations()
		}
	}
	return s, nil
}


// locateOffloaded lets the locator find the positions in offloaded segments, if the format shows positions.
func (s *source) locateOffloaded() (err error) {
	if !s.text.position {
		return nil
	}
	s.flat, err = s.app.Flat(s.Path)
	if s.flat != nil {
		s.locator = logdir.NewLocator(s.flat, s.Path)
	}
	return err
}

func (s *source) close() {
	s.locator.Close()
	s.flat.Close()
	s.outcomes.Close()
	s.log.Close()
}

// bound resolves --from and --to in this log. A time in --to cannot become an offset, because a later
// record may have an older timestamp.
func (s *source) bound() (err error) {
	from, to, at := s.group.start(s, s.span.From), s.span.To, s.log.Offsets()
	if from.Base == app.OffsetAbsolute && !s.selection.Single {
		from.N = min(max(from.N, at.Start), at.End)
	}
	if from.Base == app.OffsetFromEnd && s.committed && !s.last { // count from where reading stops
		stable, err := s.log.LastStableOffset()
		if err != nil {
			return err
		}
		from.N = min(from.N, at.End) + at.End - min(stable, at.End)
	}
	s.next, _, err = (&app.Range{From: from}).Resolve(s.log)
	if err != nil {
		return err
	}
	if asked := s.span.From; asked.IsSet() && asked.Base == app.OffsetAbsolute && asked.N == s.next && !s.reverse && !s.last {
		s.awaited = s.next
	}
	s.to = math.MaxInt64
	switch {
	case to.Base == app.OffsetAtTime && from.Base == app.OffsetAtTime:
		s.since, s.until = from.N, to.N
	case to.Base == app.OffsetAtTime:
		s.until = to.N
	case to.IsSet():
		s.to, _, err = to.Resolve(s.log)
	}
	if err != nil || s.File == "" {
		return err
	}
	f, _ := layout.ParseFile(filepath.Base(s.File))
	segments, err := s.app.Segments(s.log.(*seglog.Log)) // a broker has no files
	i := slices.IndexFunc(segments, func(info seglog.SegmentInfo) bool { return info.BaseOffset == f.Base })
	if i < 0 || f.Kind != layout.Log || f.State != layout.Live {
		return cmp.Or(err, app.Hint(fmt.Errorf("%s is not a .log segment", s.File), "logtool dump "+typed.ShellWord(s.File)))
	}
	if s.awaited < f.Base { // the records in between are in other files
		s.awaited = -1
	}
	s.next, s.to = max(s.next, f.Base), min(s.to, segments[i].NextOffset)
	return nil
}

// end returns the offset at which the current pass stops.
func (s *source) end() (int64, error) {
	end := min(s.to, s.log.Offsets().End)
	if !s.committed || s.last { // the last committed record may follow an open transaction
		return end, nil
	}
	stable, err := s.log.LastStableOffset()
	if s.heldPasses++; stable >= end || stable > s.next {
		s.heldPasses = 0
	}
	if err == nil && stable < end && (!s.follow || s.heldPasses == patientPasses) {
		why := "see logtool transactions"
		if p := s.app.InStore(s.Path); p != nil && p.Cluster {
			why = "its marker may be on the brokers"
		} else if p != nil {
			why = "the store does not have its end"
		} else if log, ok := s.log.(*seglog.Log); ok && s.app.IsLoneSegment(log.Dir()) {
			why = "it does not end in this file"
		}
		s.app.WarnOnce("%s: an open transaction hides the offsets from %d on; %s; --uncommitted prints them", s.Name(), stable, why)
	}
	return min(end, stable), err
}

// scan calls take for each matching record in [from, to). A record is valid until take returns.
func (s *source) scan(ctx context.Context, from, to int64, take func(*hit) error) error {
	s.scanned = 0
	if from >= to {
		return nil
	}
	for b, err := range s.log.Batches(ctx, from, &seglog.IterOptions{To: seglog.Before(to), SkipDamaged: true, Isolation: seglog.ReadUncommitted}) {
		if errors.Is(err, seglog.ErrCorrupt) {
			s.damaged(err)
			continue
		} else if err != nil {
			return err
		}
		s.scanned += b.Size()
		if err := s.batch(ctx, b, from, to, take); err != nil {
			return err
		}
	}
	return nil
}

// damaged reports damage immediately, so that the message appears where the records are missing.
func (s *source) damaged(err error) {
	s.awaited = -1 // the damage explains the gap
	if !s.selection.Single {
		err = fmt.Errorf("%s: %w", s.Name(), err)
	}
	if s.damage == nil || s.damage.Error() != err.Error() {
		s.app.Notef("%v", err)
	}
	s.damage = err
}

func (s *source) batch(ctx context.Context, b record.Batch, from, to int64, take func(*hit) error) error {
	if b.IsControl() && !s.control {
		if b.Count() > 0 && b.BaseOffset() < to {
			s.reach(b.BaseOffset())
		}
		return nil
	}
	h, asked := &s.present, false
	bad := s.it.Reset(b)
	for bad == nil && s.it.Next() {
		r := s.it.Record()
		if s.awaited >= 0 && r.Offset < to {
			s.reach(r.Offset)
		}
		if r.Timestamp >= s.until && s.until < math.MaxInt64 {
			s.late = true
			continue
		}
		if r.Offset < from || r.Offset >= to || r.Timestamp < s.since || !s.filter.wantsHeaders(r) {
			continue
		}
		h.Record, h.control = *r, b.IsControl()
		if !s.matchKey(h, b.IsControl()) {
			continue
		}
		if !asked {
			var err error
			h.aborted, err = s.outcomes.Aborted(ctx, b)
			if err != nil || h.aborted && s.committed {
				return err
			}
			if s.committed && s.outcomes.Unknown(b) {
				offsets := seglog.OffsetRange{First: b.BaseOffset(), Next: b.NextOffset()}
				s.damaged(fmt.Errorf("%v are left out: the marker of their transaction may be lost", offsets))
				return nil
			}
			if h.open = !h.aborted && s.outcomes.Open(b); h.open && s.committed {
				return nil
			}
			asked = true
		}
		if s.matchValue(h, b.IsControl()) {
			if err := take(h); err != nil {
				return err
			}
		}
	}
	if bad = cmp.Or(bad, s.it.Err()); bad != nil {
		s.damaged(fmt.Errorf("offsets %d to %d: %w", b.BaseOffset(), b.LastOffset(), bad))
	}
	return nil
}

// forward prints the records up to the current end of the log.
func (s *source) forward(ctx context.Context) error {
	end, err := s.end()
	if err != nil {
		return err
	}
	from := s.next
	s.next = max(from, end)
	if err = s.scan(ctx, from, end, s.print); err == nil {
		s.consumed = s.next
	}
	if err == nil && !s.follow && s.awaited >= 0 && s.awaited < end {
		s.noteGap(end, "")
	}
	return err
}

// reach is called with the offset of each record, before any filter. It tells of a gap at --from.
func (s *source) reach(offset int64) {
	if s.awaited < 0 || offset < s.awaited {
		return
	}
	if offset > s.awaited {
		s.noteGap(offset, fmt.Sprint(", so reading begins at offset ", offset))
	}
	s.awaited = -1
}

// noteGap says that no record has an offset from --from up to next.
func (s *source) noteGap(next int64, consequence string) {
	text := fmt.Sprintf("there is no record at offsets %d to %d", s.awaited, next-1)
	if next == s.awaited+1 {
		text = fmt.Sprint("there is no record at offset ", s.awaited)
	}
	if !s.selection.Single {
		text = s.Name() + ": " + text
	}
	if !s.app.Quiet {
		s.app.Notef("%s%s; compaction, an erasure or a repair leaves such gaps", text, consequence)
	}
}

// backward returns a reader of the matching records, newest first, that holds about budget bytes of them.
func (s *source) backward(ctx context.Context, budget int) (*lookup.Backward[hit], error) {
	end, err := s.end()
	hits := &lookup.Backward[hit]{From: s.next, To: end, Budget: budget}
	hits.Scan = func(from, to int64) (int, error) {
		err := s.scan(ctx, from, to, func(h *hit) error {
			size := lookup.MemoryOf(&h.Record) + partsBytes + len(h.key.JSON) + len(h.value.JSON)
			hits.Keep(hit{h.Clone(), h.aborted, h.open, h.control, h.key, h.value, h.unsearched}, h.Offset, size)
			return nil
		})
		return s.scanned, err
	}
	return hits, err
}

// refresh picks up what another process has written.
func (s *source) refresh() error {
	err := s.log.Refresh()
	if s.isRecreated() {
		return app.NotFoundf("%s was deleted and created again, so its offsets start from 0", s.Name())
	} else if err != nil {
		return err
	}
	s.outcomes.Refresh()
	at := s.log.Offsets()
	kept := min(at.End, s.truncations.Next())
	switch {
	case kept < s.next:
		return fmt.Errorf("the log was truncated to offset %d, below the read position %d: %w", kept, s.next, seglog.ErrTruncated)
	case at.Start > s.next:
		s.app.Warnf("offsets %d to %d were deleted before they could be shown", s.next, at.Start-1)
		s.next, s.awaited = at.Start, -1
	}
	return nil
}

// isRecreated reports whether the log was deleted and created again since it was opened.
func (s *source) isRecreated() (recreated bool) {
	if now := s.TopicID(s.app); !s.topicID.IsZero() && !now.IsZero() && now != s.topicID {
		return true
	}
	if log, ok := s.log.(*seglog.Log); ok {
		_, recreated = log.ReplacedSince(s.revision)
	}
	return recreated
}

func (s *source) print(h *hit) (err error) {
	if ctx := s.app.Context(); (h.key.Err != nil || h.value.Err != nil) && ctx.Err() != nil { // it was waiting for a schema
		return app.Interrupted(ctx)
	}
	if h.unsearched != nil {
		return s.skipUnsearched(h)
	}
	s.warnOfPart(h, decoding.Key, &h.key)
	s.warnOfPart(h, decoding.Value, &h.value)
	if out := s.app.Out; out.JSON() {
		obj := out.Object("record")
		if !s.selection.Single {
			obj.String("topic", s.Topic).Int("partition", int64(s.Partition))
		}
		obj.Record(&h.Record).Flag("aborted", h.aborted).Flag("open_transaction", h.open)
		err = out.Emit(decoding.AddParts(obj.Flag("control", h.control), h.key, h.value))
	} else {
		err = s.printText(h)
	}
	if err == nil {
		s.consumed = h.Offset + 1
	}
	s.printed++
	if err == nil && s.printed == s.limit {
		return errEnough
	}
	return err
}

func (s *source) printText(h *hit) (err error) {
	out := s.app.Out
	value := h.value
	if s.filter.schemaFile != "" { // in every form, also raw
		h.Value = value.Or(h.Value)
		value.Err = nil
	}
	if (h.aborted || h.open) && (out.Raw() || !s.text.aborted) {
		s.unmarked++
	}
	if out.Raw() {
		_, err = out.Write(h.Value)
		return err
	}
	at := recordPlace{Dir: s.Dir, position: -1, aborted: h.aborted, open: h.open, key: h.key, value: value}
	if log, ok := s.log.(*seglog.Log); ok && s.Topic == "" && s.app.IsLoneSegment(log.Dir()) {
		at.Topic = s.Path
	}
	if s.text.position {
		at.position, err = s.locator.Position(h.Offset)
		if err != nil {
			return err
		}
	}
	s.line = s.text.append(s.line[:0], &h.Record, at)
	_, err = out.Write(s.line)
	return err
}
