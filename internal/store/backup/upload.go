package backup

import (
	"context"
	"errors"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

const (
	// packBytes is the size limit of a pack. A single larger piece gets a pack of its own.
	packBytes = 64 << 20
	// An urgent shipment of more than two stripes is split into up to maxStripes packs, which go up in parallel. Below
	// that size, the entry's own request would cost more time than the split saves.
	minStripe  = 4 << 20
	maxStripes = 16
	// stagingInterval is how often a long shipment writes an entry that lists the files uploaded so far. If
	// the process is killed, the next shipment can skip those files.
	stagingInterval = 3 * time.Second
	// interruptedTimeout is how long an interrupted backup may take to write a last entry that lists its
	// uploaded files; see recordInterrupted.
	interruptedTimeout = 2 * time.Second
)

// staged is a version of a file that has been uploaded, but that no point uses yet. A preload is a staged
// segment that compaction has not swapped in yet; see Writer.Preload.
type staged struct {
	File
	id       any         // Source.ID; for a preload, it may be read only once `released` is true
	from     int64       // a lower bound on the entry numbers in its objects' keys; see State.UploadsFrom
	released atomic.Bool // for a preload: the swap has happened or was abandoned
}

// became reports whether a swap has made a preload the source with this ID.
func (p *staged) became(id any) bool { return p.released.Load() && id != nil && p.id == id }

func (s *shipment) stage(it *item) {
	from := s.state.Seq + 1
	for _, e := range it.stored.Extents {
		if seq, ok := uploadedFrom(s.state.History, e.Object); ok {
			from = min(from, seq)
		}
	}
	f := it.stored
	if it.remaining() > 0 { // Edges is valid only for the whole file
		f.Edges = ""
	}
	s.staged[it.key()] = &staged{File: f, id: it.ID, from: from}
}

// isWhole reports whether a file is empty, or is exactly the content of one segment object.
func (f File) isWhole() bool {
	for _, e := range f.Extents {
		if e.Object != f.Extents[0].Object || e.Of != f.Size || !strings.HasPrefix(e.Object, segmentsPrefix) {
			return false
		}
	}
	return true
}

// upload is one object that is not part of the chain: a segment or a pack.
type upload struct {
	newKey  func() string
	pieces  []piece
	extents [][]Extent // the result, for each piece
	hedger  *hedger    // may be nil
}

// A naming builds the keys of the objects of one upload. The field `from` is the number that the next entry had
// when the upload began.
type naming struct {
	history, source string
	from            int64
}

func (w *Writer) naming() naming { return naming{w.state.History, w.Source, w.state.Seq + 1} }

func (n naming) pack() string { return packKey(n.from) }

func (n naming) segment(key fileKey, topicID checkpoint.UUID) func() string {
	dir := filepath.Base(filepath.Join(n.source, key.dir))
	return func() string { return segmentKey(n.history, n.from, dir, topicID, key.name) }
}

// packs groups pieces into uploads, in order.
func (n naming) packs(pieces []piece) (uploads []*upload) {
	size := int64(packBytes)
	for _, p := range pieces {
		if size+p.size > packBytes {
			uploads, size = append(uploads, &upload{newKey: n.pack}), 0
		}
		last := uploads[len(uploads)-1]
		last.pieces, size = append(last.pieces, p), size+p.size
	}
	return uploads
}

// stripes cuts pieces into uploads of equal size, in order.
func (n naming) stripes(pieces []piece, h *hedger) (uploads []*upload) {
	total := totalSize(pieces)
	count := min(max(total/minStripe, 1), maxStripes)
	var room int64
	for _, p := range pieces {
		for p.size > 0 {
			if room == 0 {
				uploads = append(uploads, &upload{newKey: n.pack, hedger: h})
				room = (total + count - 1) / count
			}
			part := piece{from: p.from, position: p.position, size: min(p.size, room)}
			last := uploads[len(uploads)-1]
			last.pieces = append(last.pieces, part)
			p.position += part.size
			p.size -= part.size
			room -= part.size
		}
	}
	return uploads
}

// put stores an upload. Each attempt computes the checksums again, and uses a new key. If the key were
// reused, the object could hold the bytes of an earlier attempt, which may not match the new checksums. The
// clean-up removes any objects of failed attempts.
func (w *Writer) put(ctx context.Context, u *upload, moved func(int64)) error {
	size := totalSize(u.pieces)
	write := request{verb: "write", key: path.Dir(u.newKey()), size: size}
	return w.do(ctx, write, func(ctx context.Context, alive func()) error {
		var keys []string
		var readers []*pieceReader
		winner, err := w.send(ctx, alive, u.hedger, size, func() (string, content) {
			key := u.newKey()
			r := &pieceReader{pieces: u.pieces, moved: moved}
			keys = append(keys, key)
			readers = append(readers, r)
			return key, func(sending bool) (io.Reader, func()) {
				if sending {
					return r, r.close
				}
				first := &pieceReader{pieces: u.pieces}
				return first, first.close
			}
		})
		key, r := keys[winner], readers[winner]
		// The key is new, so the object can exist only because the store's client has repeated the request.
		// Replace ErrExists with an error that w.do retries, so that the next attempt uses another key.
		if isExists(err) {
			err = errors.New("the object exists already")
		}
		if err != nil {
			if moved != nil {
				moved(-r.total)
			}
			return err
		}
		for _, extents := range r.extents {
			for i := range extents {
				extents[i].Object, extents[i].Of = key, size
			}
		}
		u.extents = r.extents
		w.uploaded.Add(size)
		return nil
	})
}

// progress adds up the bytes of parallel transfers for a callback, which may be nil.
type progress struct {
	mu          sync.Mutex
	done, total int64
	report      func(done, total int64)
}

func (p *progress) add(n int64) {
	if p.report == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += n
	p.report(p.done, p.total)
}

func (p *progress) left() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.total - p.done
}

// uploadStripes uploads the bytes of a large, urgent shipment in parallel, because a bucket limits the rate of each
// request. It leaves a first shipment and a long backlog to uploadLarge, which can resume after a kill.
func (s *shipment) uploadStripes(ctx context.Context) error {
	if s.hedger == nil || s.local == nil {
		return nil
	}
	var pieces []piece
	for it := range s.all {
		pieces = append(pieces, piece{from: &it.reader, position: it.stored.Size, size: it.remaining()})
	}
	if size := totalSize(pieces); size <= 2*minStripe || size > maxStripes*packBytes {
		return nil
	}
	uploads := s.naming().stripes(pieces, s.hedger)
	err := waiting.InParallel(ctx, maxStripes, len(uploads), func(ctx context.Context, i int) error {
		return s.put(ctx, uploads[i], nil)
	})
	added := map[*reader][]Extent{}
	for _, u := range uploads {
		for i, extents := range u.extents {
			from := u.pieces[i].from
			added[from] = append(added[from], extents...)
		}
	}
	for it := range s.all { // also after an error, so that the next shipment has less to upload
		if extents := added[&it.reader]; len(extents) > 0 && sizeOf(extents) == it.remaining() {
			it.stored.Extents = slices.Concat(it.stored.Extents, extents)
			it.stored.Size = it.Size
			s.stage(it)
		}
	}
	return err
}

// planLarge chooses the files that are uploaded as packs or segment objects instead of in the entry.
func (s *shipment) planLarge() (uploads []*upload, items map[*reader]*item) {
	var size int64
	for it := range s.all {
		size += it.remaining()
	}
	// A one-time backup uploads all file data as packs or segment objects. Its entries then hold no
	// file data, so the next backup can remove them.
	everything := size > maxPayload || s.Mode != Continuous
	names, items := s.naming(), map[*reader]*item{}
	var packed []piece
	for it := range s.all {
		switch whole := it.Sealed && (s.Mode != Continuous || it.stored.Size <= it.Size/2); {
		case it.remaining() == 0:
			continue
		case whole && (everything || s.local == nil):
			uploads = append(uploads, &upload{newKey: names.segment(it.key(), it.folder.TopicID), pieces: []piece{{from: &it.reader, size: it.Size}}})
		case everything:
			packed = append(packed, piece{from: &it.reader, position: it.stored.Size, size: it.remaining()})
		default:
			continue
		}
		items[&it.reader] = it
	}
	return append(names.packs(packed), uploads...), items
}

// uploadLarge uploads the files that planLarge chooses. If one file has changed, the other uploads still
// finish, so that the next shipment has less to upload.
func (s *shipment) uploadLarge(ctx context.Context) error {
	uploads, items := s.planLarge()
	if len(uploads) == 0 {
		return nil
	}
	p := progress{report: s.Progress}
	for _, u := range uploads {
		p.total += totalSize(u.pieces)
	}
	finished := make(chan *upload, len(uploads))
	var changed atomic.Pointer[error]
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var recordErr error
	var recording sync.WaitGroup
	recording.Go(func() {
		recordErr = s.record(ctx, finished, items)
		cancel(recordErr)
	})
	err := waiting.InParallel(ctx, parallelTransfers, len(uploads), func(ctx context.Context, i int) error {
		switch err := s.put(ctx, uploads[i], p.add); {
		case err == nil:
			finished <- uploads[i]
		case errors.Is(err, ErrChanged):
			changed.Store(&err)
		default:
			return err
		}
		return nil
	})
	close(finished)
	recording.Wait()
	if recordErr != nil {
		return recordErr
	}
	if err == nil && changed.Load() != nil {
		return *changed.Load()
	}
	return err
}

// record stages the files of finished uploads. Once per stagingInterval it also writes an entry that
// lists the newly staged files, if there are any.
func (s *shipment) record(ctx context.Context, finished <-chan *upload, items map[*reader]*item) error {
	unrecorded := map[string]File{}
	ticker := time.NewTicker(stagingInterval)
	defer ticker.Stop()
	for {
		select {
		case u, more := <-finished:
			if !more {
				s.recordInterrupted(ctx, unrecorded)
				return nil
			}
			for i, p := range u.pieces {
				it := items[p.from]
				if p.position == 0 {
					it.stored.Extents = nil
				}
				it.stored.Size, it.stored.Extents = it.Size, slices.Concat(it.stored.Extents, u.extents[i])
				it.close()
				s.stage(it)
				unrecorded[path.Join(it.folder.Path, it.Name)] = it.stored
			}
		case <-ticker.C:
			if len(unrecorded) == 0 || ctx.Err() != nil {
				continue
			}
			if err := s.commit(ctx, &entry{Staged: unrecorded}, nil); err != nil {
				return err
			}
			unrecorded = map[string]File{}
		}
	}
}

// recordInterrupted writes one more entry if a backup of a closed directory was interrupted. The entry lists
// the files that were uploaded since the previous entry. If the write fails, the next backup uploads those
// files again.
func (s *shipment) recordInterrupted(ctx context.Context, unrecorded map[string]File) {
	if ctx.Err() == nil || s.Mode != OnceClosed || len(unrecorded) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptedTimeout)
	defer cancel()
	_ = s.commit(ctx, &entry{Staged: unrecorded}, nil)
}

// Preload uploads the segments that a compaction is about to swap in, so that the first point after the swap
// does not have to wait for their upload. Call release after the swap, or when the swap is abandoned. If
// Preload fails, the first point after the swap uploads the segments.
func (w *Writer) Preload(ctx context.Context, captured FolderCapture) (release func(), err error) {
	var held []*staged
	release = func() {
		for i, p := range held {
			if swapped := captured.Files[i].Swapped; swapped != nil {
				p.id = swapped()
			}
			p.released.Store(true)
		}
	}
	for _, source := range captured.Files {
		key, p := fileKey{captured.Path, source.Name}, new(staged)
		r := &reader{Source: source}
		u := &upload{pieces: []piece{{from: r, size: source.Size}}}
		held = append(held, p)
		err := w.inTurn(ctx, func() error {
			if w.state == nil {
				return errors.New("the store is not claimed yet")
			}
			p.from, w.preloads[key], u.newKey = w.state.Seq+1, p, w.naming().segment(key, captured.TopicID)
			return nil
		})
		var stamp Stamp
		if err == nil {
			stamp, err = r.stamp(make([]byte, edgeBytes))
		}
		if err == nil {
			err = w.put(ctx, u, nil)
		}
		if r.close(); err == nil {
			err = w.inTurn(ctx, func() error {
				p.File = File{stamp, source.Size, u.extents[0]}
				return nil
			})
		}
		if err != nil {
			return release, err
		}
	}
	return release, nil
}
