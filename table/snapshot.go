package table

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

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// A snapshot is a sequence of Kafka's record batches. The first has one record, whose key is snapshotKey and whose
// value is a snapshotHead in JSON. The others have the latest record of each key, with its offset in the log. The
// timestamp repeats that offset, because no checksum covers the base offset of a batch.

const (
	snapshotKey     = "seglog.table"
	snapshotVersion = 1
	batchBytes      = 256 << 10
	frameBytes      = 12 // the base offset and the length of a batch
)

type snapshotHead struct {
	Version  int    `json:"version"`
	Position int64  `json:"position"`
	Revision string `json:"revision"`
	Keys     int    `json:"keys"`
}

// Save writes the snapshot, and replaces the earlier one atomically. The table continues meanwhile.
func (t *Table[V]) Save() error {
	if t.opts.Snapshot == "" {
		return &seglog.OptionError{Field: "Snapshot", Value: "empty", Want: "the path of a file"}
	}
	if err := t.CatchUp(context.Background()); err != nil {
		return err
	}
	return t.save()
}

// save does nothing for a table that is not complete.
func (t *Table[V]) save() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	head, records, ok := t.contents()
	if !ok {
		return nil
	}
	fsys, path := t.opts.FS, t.opts.Snapshot
	if check, err := t.log.CheckPosition(head.Position, head.Revision); err != nil {
		return fmt.Errorf("save table: %w", err)
	} else if check.Advice != seglog.GoOn { // the contents may have an erased key
		return t.remove(path)
	}
	slices.SortFunc(records, func(a, b seglog.Record) int { return cmp.Compare(a.Offset, b.Offset) })
	f, err := fsys.OpenFile(temporary(path), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("save table: %w", err)
	}
	err = errors.Join(writeSnapshot(io.NewOffsetWriter(f, 0), head, records), f.Sync(), f.Close())
	if err == nil {
		err = fsys.Rename(temporary(path), path)
	}
	if err == nil {
		err = fsys.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("save table: %w", errors.Join(err, t.remove(temporary(path))))
	}
	return nil
}

func temporary(path string) string { return path + ".tmp" }

func (t *Table[V]) contents() (_ snapshotHead, records []seglog.Record, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.complete || t.opts.Snapshot == "" {
		return snapshotHead{}, nil, false
	}
	records = make([]seglog.Record, 0, len(t.rows))
	for key, r := range t.rows {
		records = append(records, seglog.Record{Offset: r.offset, Timestamp: r.offset, Key: append([]byte{}, key...), Value: r.more.encoded})
	}
	return snapshotHead{snapshotVersion, t.position, t.revision, len(records)}, records, true
}

func writeSnapshot(w io.Writer, head snapshotHead, records []seglog.Record) error {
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
			err, records = b.AppendAt(records[0].Offset, records[0]), records[1:]
		}
		if err == nil {
			err = flush()
		}
	}
	return err
}

// load fills the table from its snapshot, unless that is absent, damaged or no longer valid.
func (t *Table[V]) load(ctx context.Context) error {
	path := t.opts.Snapshot
	if path == "" {
		return nil
	}
	if _, err := t.opts.FS.Stat(filepath.Dir(path)); err != nil {
		return err
	}
	if err := t.remove(temporary(path)); err != nil {
		return err
	}
	f, err := t.opts.FS.OpenFile(path, os.O_RDONLY, 0)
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
	start, err := in.Peek(int(min(size, 2*record.HeaderSize)))
	if err != nil {
		return err
	}
	if size > 0 && !bytes.Contains(start, []byte(snapshotKey)) {
		return fmt.Errorf("%s is not the snapshot of a table; choose another path, or remove the file", path)
	}
	head, err := t.readSnapshot(ctx, in, size)
	if err != nil {
		t.discard(fmt.Errorf("%s: %w", path, err))
		return ctx.Err()
	}
	t.revision = head.Revision
	_, err = t.advance(nil, head.Position)
	return err
}

func (t *Table[V]) readSnapshot(ctx context.Context, in *bufio.Reader, left int64) (head snapshotHead, _ error) {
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
		if err := t.loadBatch(data, &it, &head); err != nil {
			return head, err
		}
	}
	if head.Version != snapshotVersion || head.Keys != len(t.rows) {
		return head, record.ErrShort
	}
	return head, nil
}

func (t *Table[V]) loadBatch(data []byte, it *record.Iterator, head *snapshotHead) error {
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
			if err := json.Unmarshal(r.Value, head); err != nil || head.Version != snapshotVersion {
				return errors.Join(err, fmt.Errorf("unknown version %d", head.Version))
			}
		case r.Timestamp != r.Offset:
			return record.ErrCorrupt
		default:
			t.rows[string(r.Key)] = t.decode(r)
		}
	}
	return nil
}

func (t *Table[V]) removeSnapshot() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.opts.Snapshot == "" {
		return nil
	}
	return t.remove(t.opts.Snapshot)
}

// remove removes a file durably, if it exists.
func (t *Table[V]) remove(path string) error {
	err := t.opts.FS.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return t.opts.FS.SyncDir(filepath.Dir(path))
}
