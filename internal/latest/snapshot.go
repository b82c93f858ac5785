package latest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// A snapshot is a sequence of Kafka's record batches. The first has one record, whose key is snapshotKey and whose
// value is a snapshotHead in JSON. The others have the latest record of each key, with its offset in the log. The
// timestamp repeats that offset, because no checksum covers the base offset of a batch. Since version 2, a record
// with a time has that header, and the header delayKey with Row.delay in decimal.

const (
	snapshotKey     = "seglog.table"
	snapshotVersion = 2
	delayKey        = "delay"
	batchBytes      = 256 << 10
	frameBytes      = 12 // the base offset and the length of a batch
)

type snapshotHead struct {
	Version  int    `json:"version"`
	Position int64  `json:"position"`
	Revision string `json:"revision"`
	Keys     int    `json:"keys"`
	// Since version 2: the records may be from up to End, if a transaction was open at Position.
	End         int64  `json:"end"`
	EndRevision string `json:"end_revision"`
	// Start is the log start. The keys whose records were below it are left out.
	Start int64 `json:"start"`
}

// Save catches up, and replaces the snapshot atomically.
func (v *View[V]) Save() error {
	if _, err := v.CatchUp(context.Background()); err != nil {
		return err
	}
	v.saving.Lock()
	defer v.saving.Unlock()
	return v.saveLocked()
}

// saveLocked does nothing while the log is read from its start. The caller holds v.saving.
func (v *View[V]) saveLocked() error {
	s, fsys, path := v.status.Load().state, v.opts.FS, v.opts.Snapshot
	if s == nil || path == "" {
		return nil
	}
	if check, err := v.log.CheckPosition(s.read.offset, s.read.revision); err != nil {
		return fmt.Errorf("save table: %w", err)
	} else if check.Advice != seglog.GoOn { // the contents may have an erased key
		return v.remove(path)
	}
	start := max(s.start, v.log.Offsets().Start)
	rows := slices.DeleteFunc(s.rows.Items(), func(r *Row[V]) bool { return r.Offset < start })
	slices.SortFunc(rows, func(a, b *Row[V]) int { return cmp.Compare(a.Offset, b.Offset) })
	head := snapshotHead{snapshotVersion, s.decided.offset, s.decided.revision, len(rows), s.read.offset, s.read.revision, start}
	f, err := fsys.OpenFile(temporary(path), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("save table: %w", err)
	}
	err = errors.Join(writeSnapshot(io.NewOffsetWriter(f, 0), head, rows), f.Sync(), f.Close())
	if err == nil {
		err = fsys.Rename(temporary(path), path)
	}
	if err == nil {
		err = fsys.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("save table: %w", errors.Join(err, v.remove(temporary(path))))
	}
	return nil
}

func temporary(path string) string { return path + ".tmp" }

// stored returns the row's record in a snapshot. It may use buf.
func (r *Row[V]) stored(buf []byte) seglog.Record {
	rec := seglog.Record{Offset: r.Offset, Timestamp: r.Offset, Key: append(buf[:0], r.Key...), Value: r.more.encoded}
	if r.more.badDue != nil {
		rec.Headers = []seglog.Header{{Key: DueKey, Value: r.more.badDue}}
	} else if r.Due != 0 {
		rec.Headers = []seglog.Header{dueHeader(r.Due), {Key: delayKey, Value: strconv.AppendInt(nil, r.delay, 10)}}
	}
	return rec
}

func writeSnapshot[V any](w io.Writer, head snapshotHead, records []*Row[V]) error {
	key := make([]byte, 0, 256)
	var b record.Builder
	flush := func() error {
		batch, err := b.Build()
		if err == nil {
			_, err = w.Write(batch)
		}
		return err
	}
	value, err := json.Marshal(head)
	if err == nil {
		err = cmp.Or(b.Append(seglog.Record{Key: []byte(snapshotKey), Value: value}), flush())
	}
	for err == nil && len(records) > 0 {
		base := records[0].Offset
		b.Reset(record.BuilderOptions{BaseOffset: base})
		for err == nil && len(records) > 0 && b.Size() < batchBytes && records[0].Offset-base < math.MaxInt32 {
			err, records = b.AppendAt(records[0].Offset, records[0].stored(key)), records[1:]
		}
		if err == nil {
			err = flush()
		}
	}
	return err
}

// load fills the view from its snapshot, unless that is absent, damaged or no longer valid.
func (v *View[V]) load(ctx context.Context) error {
	path := v.opts.Snapshot
	if path == "" {
		return nil
	}
	if _, err := v.opts.FS.Stat(filepath.Dir(path)); err != nil {
		return err
	}
	if err := v.remove(temporary(path)); err != nil {
		return err
	}
	f, err := v.opts.FS.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	in := bufio.NewReader(io.NewSectionReader(f, 0, size))
	start, err := in.Peek(int(min(size, headBytes)))
	if err != nil {
		return err
	}
	if !mayBeSnapshot(start) {
		return fmt.Errorf("%s is not the snapshot of a table; choose another path, or remove the file", path)
	}
	head, err := v.readSnapshot(ctx, in, size)
	if err != nil {
		v.discard(fmt.Errorf("%s: %w", path, err))
		return ctx.Err()
	}
	v.decided, v.read = place{head.Position, head.Revision}, place{head.End, head.EndRevision}
	v.start = head.Start
	if head.Version == 1 {
		v.read = v.decided
	}
	_, err = v.check()
	return err
}

// headBytes includes the first keys of a snapshot's head.
const headBytes = 2 * record.HeaderSize

// mayBeSnapshot tells a snapshot that is damaged, zeroed or cut off from somebody's other file, by its first bytes.
func mayBeSnapshot(start []byte) bool {
	zeros := frameBytes // no batch has the length 0
	if len(start) < headBytes {
		zeros = min(len(start), 8) // the base offset
	}
	return bytes.Contains(start, []byte(snapshotKey)) || bytes.Contains(start, []byte(`,"position":`)) || len(bytes.Trim(start[:zeros], "\x00")) == 0
}

func (v *View[V]) readSnapshot(ctx context.Context, in *bufio.Reader, left int64) (head snapshotHead, _ error) {
	var data []byte
	var it record.Iterator
	defer it.Close()
	for left > 0 && ctx.Err() == nil {
		frame, err := in.Peek(frameBytes)
		if err != nil {
			return head, err
		}
		size := frameBytes + int64(binary.BigEndian.Uint32(frame[frameBytes-4:]))
		if size > min(left, math.MaxInt32) {
			return head, record.ErrShort
		}
		data, left = slices.Grow(data[:0], int(size))[:size], left-size
		if _, err := io.ReadFull(in, data); err != nil {
			return head, err
		}
		if err := v.loadBatch(data, &it, &head); err != nil {
			return head, err
		}
	}
	if head.Version == 0 || head.Keys != len(v.changes) {
		return head, record.ErrShort
	}
	return head, nil
}

func (v *View[V]) loadBatch(data []byte, it *record.Iterator, head *snapshotHead) error {
	b, err := record.Parse(data)
	if err == nil {
		err = b.Check()
	}
	if err != nil {
		return err
	}
	for r, err := range b.Records(it) {
		switch {
		case err != nil:
			return err
		case head.Version == 0:
			if err := json.Unmarshal(r.Value, head); err != nil || head.Version < 1 || head.Version > snapshotVersion {
				return errors.Join(err, fmt.Errorf("unknown version %d", head.Version))
			}
		case r.Timestamp != r.Offset:
			return record.ErrCorrupt
		default:
			row := v.rowToApply(r)
			if len(r.Headers) == 2 {
				row.delay, _ = strconv.ParseInt(string(r.Headers[1].Value), 10, 64) // the checksum has covered it
			}
			v.apply(row, false)
		}
	}
	return nil
}

func (v *View[V]) removeSnapshot() error {
	v.saving.Lock()
	defer v.saving.Unlock()
	if v.opts.Snapshot == "" {
		return nil
	}
	return v.remove(v.opts.Snapshot)
}

// remove removes a file durably, if it exists.
func (v *View[V]) remove(path string) error {
	err := v.opts.FS.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return v.opts.FS.SyncDir(filepath.Dir(path))
}
