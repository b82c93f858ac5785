package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/lonesegment"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// source reads the requested records of one log.
type source struct {
	*catter
	logdir.Target
	log      logreader.Reader
	locator  ondisk.Locator
	flat     *storefs.Flat // may be nil
	outcomes logreader.Outcomes
	decoder  *decoding.Decoder
	place    recordPlace
	topicID  checkpoint.UUID // this and the next field are only for --follow and --latest
	revision string
	// scanning is the revision at the end of the last scan of --follow, taken before that scan. `revision` is renewed
	// only afterwards, when another copy may have replaced the log.
	scanning string
	// toldExpired says that a scan since the last refresh has reported an expired tombstone.
	toldExpired bool
	// Only --latest sets these two. It selects records, and reads damage twice.
	only     func(*record.Record) bool
	reported map[string]bool

	next, to   int64 // the remaining offset range
	times      app.Times
	timeEnded  bool  // see endAtTime
	heldPasses int   // how many passes in a row an open transaction has kept from advancing
	scanned    int   // bytes read by the last scan
	consumed   int64 // for --group: all below this offset was printed or filtered out; -1 at first
	epoch      int32 // for --group: the broker's leader epoch before that was read
	awaited    int64 // the offset N of --from N, until the scan has reached a record; otherwise -1
}

// hit is a record that is to be printed, or one that could not be searched.
type hit struct {
	record.Record
	aborted, open bool // of its transaction
	control       bool
	key, value    *decoding.Part
	unsearched    error // why it is unknown whether the record matches
}

// partsBytes is about the size of a hit with decoded parts, without its record and their JSON.
const partsBytes = 400

// maxReported is how many reports of damage --latest remembers. It may repeat the others.
const maxReported = 1000

// errEnough ends a scan at --limit.
var errEnough = errors.New("enough records")

// openSource opens a log. One that was added during --follow is read from its start.
func (c *catter) openSource(t logdir.Target, added bool) (*source, error) {
	if t.File != "" && !ondisk.IsLogFile(t.File) {
		return nil, app.Hint(fmt.Errorf("%s has no record batch at its beginning, and is no file of a log", t.File),
			"if it is compressed, an archive or a pipe, save its segment as a file")
	}
	if c.follow && t.File != "" {
		c.app.Warnf("--follow ends with the segment %s; to follow the log, name %s", t.File, t.Path)
	} else if t.File == "" && t.Broker == nil && !t.Implicit {
		lonesegment.WarnOfRenamed(c.app, t.Path)
	}
	log, err := logreader.OpenReader(c.app, t)
	if err != nil {
		return nil, err
	}
	s := &source{catter: c, Target: t, log: log, locator: ondisk.NewLocator(c.app.FS, t.Path),
		outcomes: logreader.NewOutcomes(log), consumed: -1, awaited: -1, decoder: c.decoderOf(t, log)}
	if err := cmp.Or(s.bound(added), s.locateOffloaded()); err != nil {
		s.close()
		return nil, err
	}
	s.place = recordPlace{Dir: t.Dir}
	if log, ok := log.(*seglog.Log); ok && t.Topic == "" && c.app.IsLoneSegment(log.Dir()) {
		s.place.Topic = t.Path
	}
	if c.follow || c.latest {
		s.topicID = t.TopicID(c.app)
		s.beginChecks()
	}
	return s, nil
}

// beginChecks takes the revision of a reader that has read nothing below s.next.
func (s *source) beginChecks() {
	if s.next == s.log.Offsets().Start {
		s.revision = s.log.Revision(seglog.FromStart)
	} else {
		s.revision = s.log.Revision(s.next)
	}
}

// locateOffloaded lets the locator find the positions in offloaded segments, if the format shows positions.
func (s *source) locateOffloaded() (err error) {
	if !s.text.position {
		return nil
	}
	s.flat, err = s.app.Flat(s.Path)
	if s.flat != nil {
		s.locator = ondisk.NewLocator(s.flat, s.Path)
	}
	return err
}

func (s *source) close() {
	s.locator.Close()
	s.flat.Close()
	s.outcomes.Close()
	s.log.Close()
}

// bound resolves --from and --to in this log.
func (s *source) bound(added bool) (err error) {
	span := s.span
	if s.group == nil { // for a group a time is only a start, because it commits whatever it passes
		span, s.times, err = span.Split()
		if err != nil {
			return err
		}
	}
	if added {
		span.From = app.OffsetFlag{}
	}
	from, err := s.group.start(s, span.From)
	if err != nil {
		return err
	}
	to, at := span.To, s.log.Offsets()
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
	if asked := s.span.From; asked.IsSet() && asked.Base == app.OffsetAbsolute && asked.N == s.next && !s.reverse && !s.last && !s.latest && !s.times.IsSet() {
		s.awaited = s.next
	}
	s.to = math.MaxInt64
	if to.IsSet() {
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
	s.heldPasses++
	if stable >= end || stable > s.next {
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
	return s.batches(ctx, from, to, s.times, func(b record.Batch) error { return s.batch(ctx, b, from, to, take) })
}

// batches calls take for the batches in [from, to) that may have records of a time range, and reports damage.
func (s *source) batches(ctx context.Context, from, to int64, times app.Times, take func(record.Batch) error) error {
	s.scanned = 0
	for resumed := false; from < to; resumed = true {
		var failed error
		for b, err := range s.log.Batches(ctx, from, times.Options(to)) {
			if errors.Is(err, seglog.ErrCorrupt) {
				s.damaged(err)
				continue
			}
			if err == nil && resumed && b.BaseOffset() < from && b.Magic() == record.MagicV2 { // packing has merged batches
				b, err = compaction.Slice(b, from, b.NextOffset())
			}
			if failed = err; err != nil {
				break
			}
			from, s.scanned = b.NextOffset(), s.scanned+b.Size()
			if err := take(b); err != nil {
				return err
			}
		}
		if !fault.IsMissed(failed) {
			return failed
		}
		s.missedTombstone(from, failed)
	}
	return nil
}

// missedTombstone reports a tombstone that has expired during a scan. --latest finds that at its next refresh.
func (s *source) missedTombstone(position int64, cause error) {
	switch {
	case s.latest:
	case s.follow:
		s.app.Notef("warning: %s: %s", s.Name(), missedText(position, cause))
		s.toldExpired = true
	default:
		s.app.Incomplete("%s: %s", s.Name(), missedText(position, cause))
	}
}

func missedText(position int64, cause error) string {
	what := "a tombstone has expired before it could be shown"
	if errors.Is(cause, fault.ErrCompactedAndCut) {
		what = "the log was truncated after a compaction"
	}
	return fmt.Sprintf("%s, so keys below offset %d may have been deleted", what, position)
}

// damaged reports damage immediately, so that the message appears where the records are missing.
func (s *source) damaged(err error) {
	s.awaited = -1 // the damage explains the gap
	if !s.selection.Single {
		err = fmt.Errorf("%s: %w", s.Name(), err)
	}
	if (s.damage == nil || s.damage.Error() != err.Error()) && !s.reported[err.Error()] {
		s.app.Notef("%v", err)
	}
	if s.reported != nil && len(s.reported) < maxReported {
		s.reported[err.Error()] = true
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
		if r.Offset < from || r.Offset >= to || s.only != nil && !s.only(r) || !s.times.Has(r.Timestamp) || !s.filter.wantsHeaders(r) {
			continue
		}
		h.Record, h.control = *r, b.IsControl()
		if !s.matchKey(h, b.IsControl()) {
			continue
		}
		if !asked {
			if wanted, err := s.outcome(ctx, b, h); !wanted {
				return err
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
		s.undecodable(b, bad)
	}
	return nil
}

func (s *source) undecodable(b record.Batch, cause error) {
	s.damaged(fmt.Errorf("offsets %d to %d: %w", b.BaseOffset(), b.LastOffset(), cause))
}

// outcome notes in h how the transaction of a batch has ended, and reports whether its records are wanted.
func (s *source) outcome(ctx context.Context, b record.Batch, h *hit) (wanted bool, err error) {
	h.aborted, err = s.outcomes.Aborted(ctx, b)
	if err != nil || h.aborted && s.committed {
		return false, err
	}
	if s.committed && s.outcomes.Unknown(b) {
		offsets := seglog.OffsetRange{First: b.BaseOffset(), Next: b.NextOffset()}
		s.damaged(fmt.Errorf("%v are left out: the marker of their transaction may be lost", offsets))
		return false, nil
	}
	h.open = !h.aborted && s.outcomes.Open(b)
	return !h.open || !s.committed, nil
}

// forward prints the records up to the current end of the log.
func (s *source) forward(ctx context.Context) error {
	end, err := s.end()
	if err != nil {
		return err
	}
	from := s.next
	s.next = max(from, end)
	if s.follow && from < end {
		s.scanning = s.log.Revision(end)
	}
	if s.group != nil {
		s.epoch = s.Broker.LeaderEpoch()
	}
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
// A record is valid until the next one is asked for.
func (s *source) backward(ctx context.Context, budget int) (*lookup.Backward[hit], error) {
	end, err := s.end()
	hits := &lookup.Backward[hit]{From: s.next, To: end, Budget: budget}
	var block []byte // for the keys and values of a step; when it is full, they go on in a larger one
	hits.Scan = func(from, to int64) (int, error) {
		free := block
		err := s.scan(ctx, from, to, func(h *hit) error {
			size := lookup.MemoryOf(&h.Record)
			if size > len(free) {
				block = make([]byte, max(size, min(4*len(block), budget)))
				free = block
			}
			kept := *h
			kept.Record, _ = h.CloneInto(free)
			free = free[size:]
			hits.Keep(kept, h.Offset, size+partsBytes+len(h.key.JSON)+len(h.value.JSON))
			return nil
		})
		return s.scanned, err
	}
	return hits, err
}

// refresh picks up what another process has written. It moves s.next past deleted records. It returns an error if
// records that were read have been replaced.
func (s *source) refresh() (seglog.PositionCheck, error) {
	// The revision must describe what was read, so it is renewed before the log is.
	if read, err := s.log.CheckPosition(s.next, s.revision); err == nil && read.Advice == seglog.GoOn {
		s.revision = read.Revision
	}
	failed := s.log.Refresh()
	check, err := s.log.CheckPosition(s.next, s.revision)
	if err == nil && s.scanning != "" && !errors.Is(check.Cause, seglog.ErrRecreated) {
		if read, _ := s.log.CheckPosition(s.next, s.scanning); errors.As(read.Cause, new(*seglog.TruncationError)) {
			check = read
		}
	}
	s.scanning = ""
	id := s.TopicID(s.app) // a broker's directory has no other identity
	var cut *seglog.TruncationError
	switch {
	case errors.Is(check.Cause, seglog.ErrRecreated), !s.topicID.IsZero() && !id.IsZero() && id != s.topicID:
		return check, app.NotFoundf("%s was deleted and created again, so its offsets start from 0", s.Name())
	case errors.Is(failed, fs.ErrNotExist) && s.isGone():
		return check, app.NotFoundf("%s was deleted or moved while it was read", s.Name())
	case failed != nil || err != nil:
		return check, cmp.Or(failed, err)
	case errors.As(check.Cause, &cut):
		return check, fmt.Errorf("the log was truncated to offset %d, below the read position %d: %w", cut.TruncatedTo, s.next, seglog.ErrTruncated)
	}
	s.outcomes.Refresh()
	s.next, s.revision = check.Unread, check.Revision
	if check.Advice != seglog.GoOn {
		s.revision = s.log.Revision(s.next)
	}
	return check, nil
}

// checkTopics fails if the topic of a broker's partition was deleted while it was read. A fetch names its topic, so it
// may have got records of a new topic with the same name.
func checkTopics(ctx context.Context, read []logdir.Target) error {
	for client, parts := range selection.ByBroker(read) {
		if err := client.CheckTopics(ctx, parts); err != nil {
			return err
		}
	}
	for _, t := range read {
		if t.Broker != nil && t.Broker.Err != nil {
			return fmt.Errorf("%s: %w", t.Name(), t.Broker.Err)
		}
	}
	return nil
}

func (s *source) isGone() bool {
	_, err := s.app.FS.Stat(s.Path)
	return errors.Is(err, fs.ErrNotExist)
}

// catchUp is refresh for --follow. It says what can no longer be shown, even with --quiet. An erasure hides nothing
// that should be shown.
func (s *source) catchUp() error {
	position := s.next
	check, err := s.refresh()
	if err != nil {
		return err
	}
	prefix := "warning: "
	if !s.selection.Single {
		prefix += s.Name() + ": "
	}
	if errors.Is(check.Cause, seglog.ErrOffsetOutOfRange) && position < s.next {
		s.app.Notef("%soffsets %d to %d were deleted before they could be shown", prefix, position, s.next-1)
		s.awaited = -1
	}
	if fault.IsMissed(check.Cause) && !s.toldExpired {
		s.app.Notef("%s%s", prefix, missedText(position, check.Cause))
	}
	s.toldExpired = false
	return nil
}

func (s *source) print(h *hit) (err error) {
	if ctx := s.app.Context(); (h.key.Err != nil || h.value.Err != nil) && ctx.Err() != nil { // it was waiting for a schema
		return app.Interrupted(ctx)
	}
	if h.unsearched != nil {
		return s.skipUnsearched(h)
	}
	s.warnOfPart(h, decoding.Key, h.key)
	s.warnOfPart(h, decoding.Value, h.value)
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
		value = &decoding.Part{Value: value.Value}
	}
	if (h.aborted || h.open) && (out.Raw() || !s.text.aborted) {
		s.unmarked++
	}
	if out.Raw() {
		_, err = out.Write(h.Value)
		return err
	}
	at := &s.place
	at.aborted, at.open, at.key, at.value = h.aborted, h.open, h.key, value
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
