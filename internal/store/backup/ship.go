package backup

import (
	"context"
	"errors"
	"maps"
	"math"
	"path"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

const (
	// maxPayload is the most bytes of files in one entry. A larger shipment first uploads its bytes in
	// parallel, as packs and segment objects.
	maxPayload = 128 << 20
	// maxHeld is the most file bytes that a shipment keeps in memory. Bytes in memory need not be read from
	// the file twice, for the checksum and for the upload.
	maxHeld = 4 << 20
	// maxPinned is the most files that a shipment keeps open. An open file stays readable even if the
	// log removes it.
	maxPinned = 64
	// maxCaptures is the most captures that one call of Ship takes. Ship takes a new capture whenever a file
	// has changed since the last capture.
	maxCaptures = 200
)

// Ship adds the current state of `live` to the history as a point. A Continuous writer normally adds no point
// if that state equals the last point. If `closes` is true, the entry records that it is the writer's last.
func (w *Writer) Ship(ctx context.Context, live Live, closes bool) error {
	return w.inTurn(ctx, func() error {
		err := w.claim(ctx)
		if err == nil && !w.checked && w.Mode == Continuous {
			err = w.checkEntries(ctx)
			w.checked = err == nil
		}
		for captures := 1; err == nil; captures++ {
			if err = w.shipOnce(ctx, live, closes); !errors.Is(err, ErrChanged) || captures == maxCaptures {
				break
			}
			err = waiting.Sleep(ctx, time.Duration(captures/10)*time.Millisecond)
		}
		return err
	})
}

// shipment is one attempt to turn a Capture into a point.
type shipment struct {
	*Writer
	Capture
	items [][]*item // items[i] has the files of Folders[i]
	buf   []byte
	held  int64
	pins  int
}

// item is a file of a shipment. The store already has a prefix of the file, which the field `stored`
// describes. The bytes from stored.Size to Size remain to be uploaded.
type item struct {
	reader
	folder *FolderCapture
	stored File
}

func (it *item) key() fileKey     { return fileKey{it.folder.Path, it.Name} }
func (it *item) remaining() int64 { return it.Size - it.stored.Size }

func (w *Writer) shipOnce(ctx context.Context, live Live, closes bool) (err error) {
	// `used` lists the preloads (see Writer.Preload) that compaction has released before this capture. They
	// are no longer needed once this shipment has succeeded.
	var used []fileKey
	for key, p := range w.preloads {
		if p.released.Load() {
			used = append(used, key)
		}
	}
	m, err := live.Capture(w.local == nil || closes)
	if err != nil {
		return err
	}
	s := &shipment{Writer: w, Capture: m}
	defer s.close()
	defer func() { err = s.reportUnreadable(ctx, err) }()
	if err := s.compare(ctx); err != nil {
		return err
	}
	if err := s.gate(); err != nil {
		return err
	}
	s.judgeUnlisted()
	if err := s.uploadStripes(ctx); err != nil {
		return err
	}
	if err := s.uploadLarge(ctx); err != nil {
		return err
	}
	e, payload, err := s.entry()
	if err != nil {
		return err
	}
	// A one-time backup adds a point even if nothing has changed, because the caller has asked for a
	// backup with the current time.
	needsPoint := w.state.Time.IsZero() || w.state.salvaged || w.state.Claim.Earlier || w.state.Claim.Ahead ||
		!slices.Equal(e.LeftOut, w.state.LeftOut)
	e.Closes = closes
	if len(e.Changes) > 0 || closes || w.outcomeUnknown || w.Mode != Continuous || needsPoint {
		if err := w.commit(ctx, e, payload); err != nil {
			return err
		}
	}
	if err := w.closeHole(ctx); err != nil {
		w.compareAgain()
		return err
	}
	for _, key := range used {
		delete(w.preloads, key)
	}
	for _, gap := range e.Gaps {
		condition.StoreProblem.Error(w.Logger, "the remote history has a gap: retention removed records before they were shipped", "log", gap.Log, "from", gap.From, "to", gap.To)
	}
	s.finish(e)
	return nil
}

func (s *shipment) all(yield func(*item) bool) {
	for _, items := range s.items {
		for _, it := range items {
			if !yield(it) {
				return
			}
		}
	}
}

func (s *shipment) close() {
	for it := range s.all {
		it.close()
	}
}

// compare finds out how much of each file the store already has. It calls shipment.hold to keep the remaining
// bytes readable.
func (s *shipment) compare(ctx context.Context) error {
	s.items = make([][]*item, len(s.Folders))
	for i := range s.Folders {
		for _, source := range s.Folders[i].Files {
			it := &item{reader: reader{Source: source}, folder: &s.Folders[i]}
			s.items[i] = append(s.items[i], it)
			if err := errors.Join(waiting.Err(ctx), s.match(ctx, it)); err != nil {
				return inFolder(it, err)
			}
			if err := s.hold(it); err != nil {
				return inFolder(it, err)
			}
		}
	}
	return nil
}

// folderError adds the folder to the error of a file.
type folderError struct {
	dir string
	error
}

func (e folderError) Error() string { return e.dir + ": " + e.error.Error() }
func (e folderError) Unwrap() error { return e.error }

func inFolder(it *item, err error) error {
	if it.folder.Path == "." {
		return err
	}
	return folderError{it.folder.Path, err}
}

func (s *shipment) buffer() []byte {
	if s.buf == nil {
		s.buf = make([]byte, 128<<10)
	}
	return s.buf
}

// match finds out how much of a file the store already has. It sets it.stored to the longest prefix of the
// file that the store is known to have, and sets it.stored.Stamp to the stamp that the point will record.
//
// Step 1 chooses the prefix. A stored version "fits" if it was made from a Source with the same non-nil
// ID, and is not longer than the file. The first row that applies wins:
//
//	situation                                            prefix
//	---------------------------------------------------  --------------------------------------------
//	the version in Writer.staged fits                    that version
//	the version in Writer.state fits                     that version
//	neither fits                                         the result of compareContent
//
// Step 2 chooses a stamp. Again the first row that applies wins:
//
//	situation                                            stamp
//	---------------------------------------------------  --------------------------------------------
//	neither version fits, or the file is Closed          read from the file
//	Sealed, and the prefix's stamp has no Edges          read from the file
//	Sealed, and bytes remain to be uploaded              read from the file
//	bytes remain to be uploaded                          zero
//	otherwise                                            the prefix's stamp
//
// If either step fails to read the file, match returns that error. Step 3 applies every row, in order:
//
//	situation                                            result
//	---------------------------------------------------  --------------------------------------------
//	the file was truncated since the capture, and        match returns ErrChanged
//	  no version fits or the stamp is not the prefix's
//	the file is neither Closed nor Sealed, and           the stamp becomes zero
//	  the stamp is not the prefix's
//	Modified is 0, no bytes remain to be uploaded, and   the stamp becomes the prefix's stamp
//	  the version in Writer.state has the file's size
//	Modified is still 0                                  Modified becomes the time of the capture
//	neither version fits, and the file has an ID         the prefix is put into Writer.staged
func (s *shipment) match(ctx context.Context, it *item) (err error) {
	key := it.key()
	current, _ := s.state.file(key.dir, key.name)
	same := func(id any, f File) bool { return it.ID != nil && id == it.ID && f.Size <= it.Size }
	known := true
	if p := s.staged[key]; p != nil && same(p.id, p.File) {
		it.stored = p.File
	} else if same(s.local[key.dir][key.name].ID, current) {
		it.stored = current
	} else {
		known = false
	}
	stamp := it.stored.Stamp
	if it.Closed || !known || it.Sealed && (stamp.Edges == "" || it.remaining() > 0) {
		stamp, err = it.stamp(s.buffer())
	} else if it.remaining() > 0 {
		stamp = Stamp{}
	}
	if err == nil && !known {
		it.stored, err = s.compareContent(ctx, it, stamp, current)
	}
	if err == nil && (!known || stamp != it.stored.Stamp) {
		err = it.check()
	}
	if err != nil {
		return err
	}
	// Discard the new stamp of a file that is still being written. Such a file can change without getting a
	// new modification time, so its stamp is not reliable.
	if !it.Closed && !it.Sealed && stamp != it.stored.Stamp {
		stamp = Stamp{}
	}
	if stamp.Modified == 0 && it.remaining() == 0 && it.stored.Size == current.Size {
		stamp = it.stored.Stamp
	}
	if stamp.Modified == 0 {
		stamp.Modified = s.Time.UnixNano()
	}
	// Stage the result. If this shipment fails, the next shipment then need not compare the file again.
	it.stored.Stamp = stamp
	if !known && it.ID != nil {
		s.stage(it)
	}
	return nil
}

// compareContent compares the local file with each version of the file that the store has, and returns
// the longest matching prefix.
func (s *shipment) compareContent(ctx context.Context, it *item, stamp Stamp, current File) (best File, err error) {
	key := it.key()
	versions := []File{current, s.state.Staged[path.Join(key.dir, key.name)]}
	for _, p := range []*staged{s.staged[key], s.preloads[key]} {
		if p != nil {
			versions = append(versions, p.File)
		}
	}
	damaged := false
	defer func() {
		if err == nil && !damaged {
			s.localDamage(key).Clear(s.Logger)
		}
	}()
	// A rewrite keeps the modification time, and can keep the size and the edges. So a stamp counts only together with a
	// record that the file is the same.
	matches := func(f File) bool { return f.hasStamp(stamp, it.Size) && !s.lacksAny(f) }
	if !s.mayBeRewritten(it) && (matches(current) || s.isAsFollowed(it, stamp, current)) {
		return current, nil
	}
	if p := s.preloads[key]; p != nil && p.became(it.ID) && matches(p.File) {
		return p.File, nil
	}
	for _, f := range versions {
		prefix := File{Stamp: f.Stamp}
		for i, e := range f.Extents {
			if prefix.Size+e.Size > it.Size || s.missing[e.Object] {
				break
			}
			sum, err := it.checksum(s.buffer(), prefix.Size, e.Size)
			if err := errors.Join(err, waiting.Err(ctx)); err != nil {
				return best, err
			}
			if sum != e.CRC {
				break
			}
			prefix.Size, prefix.Extents = prefix.Size+e.Size, f.Extents[:i+1:i+1]
		}
		if prefix.Size != f.Size && s.Mode == Continuous && !s.lacksAny(f) && it.differsOnlyByDamage(s.buffer(), f) {
			if err := it.check(); err != nil { // a truncation looks like damage
				return best, err
			}
			s.reportLocalDamage(key, errMismatch)
			prefix, damaged = f, true
		}
		if prefix.Size != f.Size {
			prefix.Stamp = Stamp{}
		}
		if prefix.Size > best.Size || best.Size == 0 && best.Modified == 0 {
			best = prefix
		}
	}
	return best, nil
}

func (f File) hasStamp(stamp Stamp, size int64) bool {
	return stamp.Edges != "" && f.Stamp == stamp && f.Size == size
}

// mayBeRewritten reports whether the log has recorded a change of a segment since the last point.
func (s *shipment) mayBeRewritten(it *item) bool {
	name, _ := layout.ParseFile(it.Name)
	folder, now, m := s.state.Folders[it.folder.Path], it.folder.Log, it.folder.Manifest
	if name.Kind != layout.Log || folder == nil || folder.Log == nil || now == nil || m == nil {
		return false
	}
	was := folder.Log
	switch {
	case was.mayLackErasure():
		return true
	case was.Manifest != m.ID: // a restore, a broker or a loss has ended the manifest, so only the state can tell
		return was.Erasures != now.Erasures || was.FirstDirty != now.FirstDirty || was.Packed != now.Packed
	case was.Change > m.Number: // the log is an older copy
		return true
	}
	offsets := manifest.Range{First: name.Base, Next: math.MaxInt64}
	if listed, ok := m.At(name.Base); ok {
		offsets.Next = listed.Next
	}
	_, changed := m.Explain(was.Point(), offsets)
	return changed
}

// isAsFollowed reports whether a segment is still the stored file f, of which a standby has made a checked copy.
// It reads only the last extent, so that a takeover does not take longer with larger segments.
func (s *shipment) isAsFollowed(it *item, stamp Stamp, f File) bool {
	name, _ := layout.ParseFile(it.Name)
	if s.Heartbeat.followed() == nil || s.shipped || name.Kind != layout.Log || f.Size != it.Size || f.Size == 0 || s.lacksAny(f) ||
		it.Sealed && stamp.Modified != f.Modified {
		return false
	}
	last := f.Extents[len(f.Extents)-1]
	sum, err := it.checksum(s.buffer(), f.Size-last.Size, last.Size)
	return err == nil && sum == last.CRC
}

// lacksAny reports whether the store has lost an object of f.
func (s *shipment) lacksAny(f File) bool {
	return slices.ContainsFunc(f.Extents, func(e Extent) bool { return s.missing[e.Object] })
}

// hold keeps the new bytes of a file readable even if the log removes the file. It reads the bytes into
// memory if the shipment's total stays within maxHeld. If they do not fit, it keeps the file open, unless
// maxPinned files are already kept open.
func (s *shipment) hold(it *item) (err error) {
	defer it.release()
	switch n := it.remaining(); {
	case n == 0 || it.Open == nil:
	case s.held+n <= maxHeld:
		data := make([]byte, n)
		if err = it.readAt(data, it.stored.Size); err == nil {
			err = it.check()
		}
		it.held, it.heldFrom, s.held = data, it.stored.Size, s.held+n
	case s.pins < maxPinned:
		it.pinned, s.pins = true, s.pins+1
		err = it.open()
	}
	return err
}

// entry returns the point's entry, and the pieces of its payload.
func (s *shipment) entry() (e *entry, payload []piece, err error) {
	e = &entry{Time: s.Time.UTC(), Point: true, LeftOut: s.LeftOut}
	var size int64
	for i, captured := range s.Folders {
		c := change{Path: captured.Path}
		folder := s.state.Folders[captured.Path]
		if folder == nil || folder.Log == nil {
			c.Log = captured.Log
		} else if captured.Log != nil && *folder.Log != *captured.Log {
			c.Log = captured.Log.after(folder.Log)
		}
		for _, it := range s.items[i] {
			sp, changed := s.spliceOf(it)
			if n := it.remaining(); n > 0 {
				want, err := s.checksums(it, size)
				if err != nil {
					return nil, nil, inFolder(it, err)
				}
				sp.Extents, size = append(sp.Extents, want...), size+n
				payload = append(payload, piece{&it.reader, it.stored.Size, n, want})
			}
			if changed {
				c.Splices = append(c.Splices, sp)
			}
		}
		if folder != nil && !captured.Grown {
			c.Removed = absent(folder.Files, captured.Files, func(s Source) string { return s.Name })
			c.Removed = slices.DeleteFunc(c.Removed, func(name string) bool { return slices.Contains(captured.kept, name) })
		}
		if !captured.Grown {
			revives, err := s.diffRemote(&c, captured)
			e.Revives = e.Revives || revives
			if err != nil {
				return nil, nil, err
			}
		}
		if gap, found := s.gapOf(captured); found {
			e.Gaps = append(e.Gaps, gap)
		}
		if folder == nil || c.Log != nil || len(c.Splices)+len(c.Removed)+len(c.Tiered)+len(c.Untiered) > 0 {
			e.Changes = append(e.Changes, c)
		}
	}
	if s.AllFolders != nil {
		for _, dir := range absent(s.state.Folders, s.AllFolders, func(dir string) string { return dir }) {
			if s.isDeleted(dir) {
				e.Changes = append(e.Changes, change{Path: dir, Deleted: true})
			}
		}
	}
	return e, payload, nil
}

// isDeleted reports whether the point deletes a folder that the store has and the directory no longer has.
// Normally the point deletes a log only if the directory has recorded the log's deletion (see
// Capture.Deleted). That record is not needed if the folder is not a log. It is also not needed in the first
// point after a restore to an earlier point.
// One-time backups of a broker's directory keep only the logs that are known to be lost.
func (s *shipment) isDeleted(dir string) bool {
	return s.Deleted[dir] || s.state.Folders[dir].Log == nil || s.state.Claim.Earlier ||
		s.Unrecorded && s.state.Claim.Owner == "" && !slices.Contains(s.LeftOut, dir)
}

// absent returns the sorted keys of `have` that are not the name of any element of `present`.
func absent[V, E any](have map[string]V, present []E, name func(E) string) []string {
	gone := maps.Clone(have)
	for _, e := range present {
		delete(gone, name(e))
	}
	return slices.Sorted(maps.Keys(gone))
}

// spliceOf returns the splice that turns the state's version of the file into it.stored. `changed` is
// true if the splice changes anything, or if the file has bytes that remain to be uploaded.
func (s *shipment) spliceOf(it *item) (sp splice, changed bool) {
	old, exists := s.state.file(it.folder.Path, it.Name)
	sp = splice{Name: it.Name, To: old.Size, Stamp: it.stored.Stamp}
	rest := it.stored.Extents
	if len(rest) > 0 && len(rest) == len(old.Extents) && &rest[0] == &old.Extents[0] { // the same slice: fast path for appends
		sp.From, rest = old.Size, nil
	}
	for i := 0; len(rest) > 0 && i < len(old.Extents) && rest[0] == old.Extents[i]; i++ {
		sp.From, rest = sp.From+rest[0].Size, rest[1:]
	}
	sp.Extents = slices.Clone(rest)
	return sp, !exists || sp.From != sp.To || len(rest) > 0 || it.remaining() > 0 || sp.Stamp != old.Stamp
}

// checksums returns the extents for the remaining bytes of a file. The argument `at` is the position of
// those bytes in the entry's payload.
func (s *shipment) checksums(it *item, at int64) (extents []Extent, err error) {
	defer it.release()
	for position := it.stored.Size; position < it.Size; position += maxExtent {
		e := Extent{At: at + position - it.stored.Size, Size: min(maxExtent, it.Size-position)}
		e.CRC, err = it.checksum(s.buffer(), position, e.Size)
		if err != nil {
			return nil, err
		}
		extents = append(extents, e)
	}
	if it.held != nil { // s.hold has already called it.check, after reading the bytes
		return extents, nil
	}
	return extents, it.check()
}

// finish updates the writer after a successful shipment. It records the local files that the state now
// describes, queues the sealed segments for merging, and calls Capture.Shipped.
func (s *shipment) finish(e *entry) {
	s.shipped = true
	if s.local == nil {
		s.local = map[string]map[string]Source{}
	}
	for _, captured := range s.Folders {
		if !captured.Grown || s.local[captured.Path] == nil {
			s.local[captured.Path] = make(map[string]Source, len(captured.Files))
		}
		if folder := s.state.Folders[captured.Path]; !captured.Grown && len(folder.Remote) > 0 {
			s.stateMu.Lock()
			folder.Remote = captured.Remote.Slice() // equal content; share the log's slice to save memory
			s.stateMu.Unlock()
		}
		for _, source := range captured.Files {
			s.local[captured.Path][source.Name] = source
			if f, _ := s.state.file(captured.Path, source.Name); source.Sealed && !f.isWhole() {
				s.unmerged[fileKey{captured.Path, source.Name}] = true
				s.tidy.topicIDs.Store(captured.Path, captured.TopicID)
			}
		}
	}
	for _, c := range e.Changes {
		if c.Deleted {
			delete(s.local, c.Path)
			s.tidy.topicIDs.Delete(c.Path)
		}
	}
	clear(s.staged)
	if s.missing != nil {
		s.missing = nil
		lostObjects.Clear(s.Logger)
	}
	if s.Shipped != nil {
		s.Shipped()
	}
}

// gapOf returns the offsets of a log that were removed before they were shipped. Records that DeleteBefore
// removes while the writer runs are not a gap, because the application asked for their removal.
func (s *shipment) gapOf(captured FolderCapture) (gap Gap, found bool) {
	if captured.Log == nil {
		return gap, false
	}
	gap, found = Gap{Log: captured.Path, To: captured.Log.Start, Time: s.Time.UTC()}, captured.Overtaken
	if folder := s.state.Folders[captured.Path]; folder != nil && folder.Log != nil {
		// After a restart, the writer cannot tell whether retention or DeleteBefore has moved the log start
		// past the shipped end. So it reports a gap in both cases.
		emptied := captured.Manifest != nil && captured.Manifest.TruncatedAt(folder.Log.Point()) == 0
		gap.From = folder.Log.End
		found = found || (s.Mode == Continuous && s.local == nil && !emptied)
	}
	return gap, found && gap.From < gap.To
}
