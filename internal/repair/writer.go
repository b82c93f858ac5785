package repair

import (
	"errors"
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// segmentWriter writes batches to new segments and builds their indexes. The batches keep their bytes
// and their offsets. The new files are fsynced, and have the suffix .cleaned until logfiles.Dir.Replace
// renames them.
type segmentWriter struct {
	log     *closedLog // nil for a dry run, which only collects the base offsets
	source  string     // the path of the file that is replaced, or ""
	out     *segment.Segment
	bytes   int64            // upper bound on the size of out
	set     []byte           // the batches that follow those in out
	bases   []int64          // base offsets of the segments so far
	aborted []txnindex.Entry // index entries for the batches so far, not yet written
}

// setBytes is how many bytes of small batches share a write.
const setBytes = 256 << 10

// fs returns the file system for the new files, which get the permissions of their source.
func (w *segmentWriter) fs() vfs.FS {
	if w.source == "" {
		return w.log.FS
	}
	return vfs.Like(w.log.FS, w.source)
}

// begin finishes the current segment and starts a new segment of at most the given size.
func (w *segmentWriter) begin(base, bytes int64) error {
	if err := w.end(); err != nil {
		return err
	}
	if w.log == nil {
		w.bases = append(w.bases, base)
		return nil
	}
	w.bytes = bytes
	o := w.log.repairOptions(bytes)
	o.Suffix, o.FS = layout.CleanedSuffix, w.fs()
	out, err := segment.Create(w.log.Path, base, o)
	w.bases = append(w.bases, base)
	w.out = out
	return err
}

// add appends a batch; `first` is the offset of its first record. It starts a new segment if the batch
// does not fit in the current segment.
func (w *segmentWriter) add(b record.Batch, first int64) error {
	if w.log == nil {
		return nil
	}
	size, err := w.out.Size()
	if err != nil {
		return err
	}
	if !w.out.Fits(b.LastOffset()) || size+int64(len(w.set)+b.Size()) > segment.MaxBytes || w.out.IndexesFull() {
		if err := w.begin(first, w.bytes); err != nil {
			return err
		}
	}
	if len(w.set) == 0 && b.Size() >= setBytes/4 {
		return w.out.Append(logfiles.SetOf(b))
	}
	w.set = append(w.set, b.Bytes()...)
	if len(w.set) < setBytes {
		return nil
	}
	return w.flush()
}

func (w *segmentWriter) flush() error {
	set := w.set
	if len(set) == 0 {
		return nil
	}
	w.set = set[:0]
	return w.out.Append(segment.Set{Bytes: set})
}

// end seals and fsyncs the current segment, and writes its transaction index.
func (w *segmentWriter) end() error {
	s := w.out
	if s == nil {
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.out = nil
	next := s.NextOffset()
	if err := errors.Join(s.Seal(), s.Trim(), s.Sync(), s.Retire()); err != nil {
		return err
	}
	n := 0
	for n < len(w.aborted) && w.aborted[n].LastOffset < next {
		n++
	}
	if n == 0 {
		return nil
	}
	name := layout.TxnIndexName(s.Base()) + layout.CleanedSuffix
	err := writeWhole(w.fs(), filepath.Join(w.log.Path, name), encodeAborted(w.aborted[:n]))
	w.aborted = w.aborted[n:]
	return err
}

// discard removes what was written, on a best-effort basis.
func (w *segmentWriter) discard() {
	if w.log == nil {
		return
	}
	if w.out != nil {
		_ = w.out.Retire()
	}
	for _, base := range w.bases {
		for _, kind := range logfiles.SegmentKinds {
			_ = w.log.FS.Remove(filepath.Join(w.log.Path, layout.SegmentFileName(kind, base, layout.Cleaned)))
		}
	}
}
