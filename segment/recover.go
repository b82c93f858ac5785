package segment

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// Recovery tells what Recover found and did.
type Recovery struct {
	Batches int64 // good batches
	Bytes   int64 // their length
	// Cut is how many bytes were removed behind the last good batch, and
	// Reason why the scan stopped there; nil when nothing was cut.
	Cut    int64
	Reason error
	// Zeros is true if there was nothing else among what was cut: room that was made
	// ahead (Options.AheadBytes), or that a crash kept from being written.
	Zeros bool
	// Reach is the offset up to which the log went at least, with what was cut as it is.
	Reach int64
	// Stranded is true if there are good batches among what was cut.
	Stranded bool
	// SetAside is the name of the file that the removed bytes were copied to,
	// because there were good batches among them; else empty.
	SetAside string
	// Damage is the first damage that was found and left, because it belongs to the
	// log; nil if there is none.
	Damage error
	// IndexEntries and TimeIndexEntries count what the indexes now hold.
	IndexEntries, TimeIndexEntries int
	// NoRoom is true if the disk had no room for all of them. Look-ups then scan from
	// the last entry. Before such a segment is sealed there must be room, or it is to be
	// left without: see Unindex.
	NoRoom bool
	// Unsure is where the bytes begin, up to Bytes, that the disk may not have: those of
	// batches at or above RecoverOptions.Durable. See Rewrite.
	Unsure int64
	// NotResized is true if the disk had no room for what Resize asks for. See WriteAgain.
	NotResized bool
	// Emptied is true for a log without a byte whose index had entries, which Reindex
	// finds: someone has emptied it.
	Emptied bool
}

// RecoverOptions are choices for Recover.
type RecoverOptions struct {
	// Durable is an offset below which everything was known to be on disk.
	// Damage there is not what a crash leaves behind: it is not cut away but
	// ends the recovery with a *CorruptionError, and the log stays as it is.
	// What is missing at the end is missing, and cut all the same.
	Durable int64
	// Resize has the size of the file set again, as it is, for the reason of Rewrite.
	Resize bool
	// MayOverflow is set for a segment that an old broker may have written: a
	// batch whose offset does not fit is then good, and ends the recovery with
	// ErrOffsetOverflow. Otherwise it is damage.
	MayOverflow bool
	// From, if not nil, is a mark that the segment Matches. What lies before it is not read,
	// and keeps its index entries.
	From *Mark
	// Visit, if not nil, sees the header of every good batch, and all of it with load,
	// valid until Visit returns. Its error ends the recovery.
	Visit func(h record.Summary, load func() (record.Batch, error)) error
}

// Recover reads the whole log of the segment, checks every batch, cuts the
// file behind the last good one and rebuilds both indexes, exactly as Kafka does
// after an unclean stop (LogSegment.recover): indexes get one entry per batch
// that starts more than the interval behind the last one, whatever sets the
// batches were appended in. The segment is writable afterwards.
//
// Records are not decoded: a batch whose checksum holds is taken as it is. An
// error that matches ErrOffsetOverflow means that the segment must be split.
//
// What was found is not made durable: that takes Rewrite and a Sync, beside which the
// segment can be read and appended to. But a cut is, unless it was of zeros only.
func (s *Segment) Recover(o RecoverOptions) (Recovery, error) { return s.Apply(nil, o) }

// A Plan is what a recovery has read of a segment, before anything is changed.
type Plan struct {
	Recovery
	// NextOffset is the offset after the last good batch.
	NextOffset int64

	entries []plannedEntry
	newest  TimestampOffset
	anchor  int64
}

// plannedEntry is one entry for each index.
type plannedEntry struct {
	lastOffset, position int64
	newest               TimestampOffset
}

// Plan is the half of Recover that reads, and may refuse. The segment must not be open, and
// is not afterwards. A plan takes 32 bytes of memory for each index entry.
func (s *Segment) Plan(o RecoverOptions) (*Plan, error) { return s.planUntil(o, 0) }

func (s *Segment) planUntil(o RecoverOptions, until int64) (*Plan, error) {
	s.open.Lock()
	defer s.open.Unlock()
	plan, err := new(Plan), s.openLogLocked(os.O_RDONLY)
	if err == nil {
		plan, err = s.planLocked(o, until)
	}
	if err := errors.Join(err, s.closeFilesLocked()); err != nil {
		return plan, fmt.Errorf("recover segment %d: %w", s.base, err)
	}
	return plan, nil
}

func (s *Segment) planLocked(o RecoverOptions, until int64) (*Plan, error) {
	p := replay{s: s, recovery: &o, until: until}
	if o.MayOverflow {
		p.overflowBelow = s.base + MaxSpan
	}
	err := p.run(s.size.Load())
	return &Plan{p.out, s.nextOffset, p.planned, p.newest, s.anchor}, err
}

// Apply is the half of Recover that cuts the file and writes the indexes. The plan must be of
// the same file, under whatever name; with nil Apply makes one.
func (s *Segment) Apply(plan *Plan, o RecoverOptions) (r Recovery, err error) {
	s.open.Lock()
	defer s.open.Unlock()
	if err = s.openForRecoveryLocked(o.From); err == nil && plan == nil {
		plan, err = s.planLocked(o, 0)
		r = plan.Recovery
	}
	if err == nil {
		r, err = s.writeIndexesLocked(plan, &o)
	}
	if err == nil {
		err = s.cutLocked(&r, o)
	}
	if err != nil {
		return r, errors.Join(fmt.Errorf("recover segment %d: %w", s.base, err), s.closeFilesLocked())
	}
	s.nextOffset, s.anchor, s.sinceIndex, s.indexesOwed = plan.NextOffset, plan.anchor, 0, r.NoRoom
	s.setNewest(plan.newest)
	s.startWriting()
	s.setOpen(true)
	return r, nil
}

func (s *Segment) writeIndexesLocked(plan *Plan, o *RecoverOptions) (Recovery, error) {
	p := replay{s: s, offsets: s.open.index, times: s.open.time, recovery: o, out: plan.Recovery}
	for _, e := range plan.entries {
		p.newest = e.newest
		if err := p.index(e.lastOffset, e.position); err != nil {
			return p.out, err
		}
	}
	p.newest = plan.newest
	err := p.finish()
	return p.out, err
}

// cutLocked ends the file after the last good batch.
func (s *Segment) cutLocked(r *Recovery, o RecoverOptions) error {
	end := s.size.Load()
	if end != r.Bytes+r.Cut {
		return fmt.Errorf("the file has %d bytes, and had %d when it was read", end, r.Bytes+r.Cut)
	}
	s.size.Store(r.Bytes)
	if r.Cut == 0 {
		return s.resize(r, o)
	}
	if r.Stranded {
		if err := s.setAside(r, end); err != nil {
			return err
		}
	}
	if err := s.open.log.Truncate(r.Bytes); err != nil || r.Zeros {
		return err // zeros that come back lie after what is appended, and end the log there
	}
	// The next append must not end up after bytes that a second recovery stops at.
	return s.syncLog()
}

// resize does what RecoverOptions.Resize asks for, or notes that a full disk has no room
// for it: a log must open there.
func (s *Segment) resize(r *Recovery, o RecoverOptions) error {
	if !o.Resize {
		return nil
	}
	err := resize(s.open.log, r.Bytes)
	r.NotResized = vfs.IsNoSpace(err)
	if r.NotResized {
		return nil
	}
	return err
}

// resize sets the size of a file that has it already, so that the next sync is about it.
func resize(f vfs.File, size int64) error {
	// The size that it has already would be no change. A crash in between leaves one
	// byte too many, which the next recovery cuts.
	return errors.Join(f.Truncate(size+1), f.Truncate(size))
}

// Rewrite writes the batches at the positions [from, end) over themselves, so that the
// next Sync is about them. A sync of the process before may have failed, and a kernel then
// shows what it could not write as long as it runs, takes it for written, and syncs it no
// more. It may also drop it from memory, and show what the disk has: so only what was
// checked is written, and anything else is a *CorruptionError.
//
// Reading and appending go on meanwhile; truncation waits. The cost is that of reading,
// checking and copying the bytes once.
func (s *Segment) Rewrite(from, end int64) error {
	if from >= end {
		return nil
	}
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDWR, 0) // a sealed one is open for reading
	if err != nil {
		return err
	}
	return errors.Join(s.rewrite(f, from, end), f.Close())
}

func (s *Segment) rewrite(f vfs.File, from, end int64) error {
	var w Walker
	w.Reset(f, s.base, from, end)
	for from < end && w.Next() {
		part := w.Part()
		if part.Kind != Whole {
			return s.corrupt(part.Position, part.Size, -1, -1, part.Err)
		}
		behind := part.Position + part.Size
		b, ok := w.held(from, behind)
		switch {
		case !ok: // a large batch, of which the walk keeps only the end
			if err := writeAgain(f, from, behind); err != nil {
				return err
			}
		case behind < end && w.holdsBatch(behind):
			continue // with the next one, in one call
		default:
			if _, err := vfs.WriteFull(f, b, from); err != nil {
				return err
			}
		}
		from = behind
	}
	return s.CutShort(w.Err())
}

// WriteAgain is Rewrite up to the end of the segment as it is now, and does what Recover
// had no room for. Nobody may append to the segment meanwhile.
func (s *Segment) WriteAgain(from int64) error {
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	s.trimming.Lock()
	defer s.trimming.Unlock()
	if err := s.trimLog(); err != nil {
		return err
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDWR, 0) // a sealed one is open for reading
	if err != nil {
		return err
	}
	return errors.Join(WriteAgain(f, from, s.size.Load()), f.Close())
}

// openLogLocked opens the log file alone, and takes its size.
func (s *Segment) openLogLocked(flag int) error {
	if err := s.closeFilesLocked(); err != nil { // someone may have read it
		return err
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), flag, 0)
	if err != nil {
		return err
	}
	s.open.log = f
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	if fi.Size() > MaxBytes {
		return s.corrupt(0, fi.Size(), -1, -1, fmt.Errorf("file has %d bytes, more than the %d a segment can have", fi.Size(), int64(MaxBytes)))
	}
	s.size.Store(fi.Size())
	return nil
}

func (s *Segment) openForRecoveryLocked(from *Mark) error {
	if err := s.openLogLocked(os.O_RDWR); err != nil {
		return err
	}
	if from != nil {
		return s.resumeIndexes(*from)
	}
	if err := s.createIndexes(); err != nil {
		return err
	}
	return s.beginAborted()
}

// WriteAgain sets the size of the file of a log, which is end, and writes the bytes from
// a position on over themselves, unchecked, so that the next sync is about them. See
// Rewrite.
func WriteAgain(f vfs.File, from, end int64) error {
	if err := resize(f, end); err != nil {
		return err
	}
	return writeAgain(f, from, end)
}

func writeAgain(f vfs.File, from, end int64) error {
	return eachChunk(f, from, end, func(b []byte, pos int64) error {
		_, err := vfs.WriteFull(f, b, pos)
		return err
	})
}

// setAside copies what is about to be cut off to a file beside the log. A crash
// that lost the middle of what was written last leaves good batches behind the
// hole; nobody was promised them, but someone may want to look. A file of that name
// has the same bytes, or a part of them that a crash left.
func (s *Segment) setAside(r *Recovery, end int64) error {
	h := sha256.New()
	hash := func(b []byte, _ int64) error {
		h.Write(b)
		return nil
	}
	if err := eachChunk(s.open.log, r.Bytes, end, hash); err != nil {
		return err
	}
	name := layout.CutName(s.Name(), r.Bytes, hex.EncodeToString(h.Sum(nil)))
	f, err := s.opts.FS.OpenFile(filepath.Join(s.dir, name), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	write := func(b []byte, pos int64) error {
		_, err := vfs.WriteFull(f, b, pos-r.Bytes)
		return err
	}
	if err = eachChunk(s.open.log, r.Bytes, end, write); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, s.opts.FS.Remove(f.Name())) // the log still has the bytes
	}
	r.SetAside = name
	return s.opts.FS.SyncDir(s.dir)
}

// eachChunk reads the bytes [pos, end) of a file, chunk by chunk.
func eachChunk(f vfs.File, pos, end int64, do func(b []byte, pos int64) error) error {
	buf := make([]byte, max(0, min(end-pos, scanChunk)))
	for ; pos < end; pos += int64(len(buf)) {
		buf = buf[:min(end-pos, int64(len(buf)))]
		if _, err := vfs.ReadFull(f, buf, pos); err != nil {
			return err
		}
		if err := do(buf, pos); err != nil {
			return err
		}
	}
	return nil
}

// Examine tells what Recover would find and cut, or refuse, and changes nothing. It
// reads up to the first batch that reaches the offset until, or everything if that is
// 0. The segment must not be open, and is not afterwards; NextOffset then tells how
// far the good batches go that were read.
func (s *Segment) Examine(o RecoverOptions, until int64) (Recovery, error) {
	plan, err := s.planUntil(o, until)
	return plan.Recovery, err
}
