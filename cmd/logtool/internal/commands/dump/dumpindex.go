package dump

import (
	"fmt"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
)

// entry is an entry of an offset index, which has a position, or of a time index, which has a
// timestamp.
type entry struct{ timestamp, offset, position int64 }

// openIndex opens an index whose entries have the given size. The caller closes it.
func (d *dumper) openIndex(path string, entrySize int) (*indexfile.Reader, error) {
	f, length, err := d.app.OpenFile(path)
	if err != nil {
		return nil, err
	}
	return indexfile.Of(f, path, entrySize, length)
}

// entryAt decodes entry i of the index f.
func entryAt(e *indexfile.Reader, f layout.File, i int64) (at entry, _ error) {
	b, err := e.At(i)
	switch {
	case err != nil:
	case f.Kind == layout.TimeIndex:
		at.timestamp, at.offset = indexfile.TimeEntry(b, f.Base)
	default:
		at.offset, at.position = indexfile.OffsetEntry(b, f.Base)
	}
	return at, err
}

// index dumps an offset index or a time index.
func (d *dumper) index(path string, f layout.File) error {
	size, what := indexfile.OffsetEntrySize, "index_entry"
	if f.Kind == layout.TimeIndex {
		size, what = indexfile.TimeEntrySize, "time_index_entry"
	}
	e, err := d.openIndex(path, size)
	if err != nil {
		return err
	}
	defer e.Close()
	var table *app.Table
	if !d.out.JSON() {
		if table, err = d.entryTable(e, f); err != nil {
			return err
		}
	}
	var before entry
	for i := range e.Count {
		if err := app.Interrupted(d.ctx); err != nil {
			return err
		}
		at, err := entryAt(e, f, i)
		if err != nil {
			return err
		}
		wrong := broken(f, i, before, at)
		before = at
		if at.offset < d.from || at.offset >= d.to {
			continue
		}
		d.left--
		if d.left < 0 {
			return nil
		}
		if wrong != "" {
			d.damage++
		}
		if err := d.entry(table, path, what, i, f, at, wrong); err != nil {
			return err
		}
	}
	return d.entriesEnd(e)
}

// entryTable begins a streamed table with columns wide enough for the last entry.
func (d *dumper) entryTable(e *indexfile.Reader, f layout.File) (*app.Table, error) {
	var last entry
	if e.Count > 0 {
		var err error
		if last, err = entryAt(e, f, e.Count-1); err != nil {
			return nil, err
		}
	}
	offset := app.Right("OFFSET").Wide(len(fmt.Sprint(last.offset)))
	columns := []app.Column{offset, app.Right("POSITION").Wide(len(fmt.Sprint(last.position)))}
	if f.Kind == layout.TimeIndex {
		columns = []app.Column{app.Left("TIME").Wide(len(app.TimeText(0))), offset}
	}
	if f.Base > 0 {
		columns = append(columns, app.Right("RELATIVE").Wide(len(fmt.Sprint(last.offset-f.Base))))
	}
	return d.out.Table(columns...).Stream(), nil
}

// broken returns the ordering rule that an entry violates, or "".
func broken(f layout.File, i int64, before, at entry) string {
	switch {
	case at.offset < f.Base:
		return "offset below the base offset"
	case at.position < 0:
		return "position below 0"
	case i == 0:
		return ""
	case f.Kind == layout.OffsetIndex && at.offset <= before.offset:
		return "offset does not increase"
	case f.Kind == layout.OffsetIndex && at.position <= before.position:
		return "position does not increase"
	case f.Kind == layout.TimeIndex && at.timestamp <= before.timestamp:
		return "time does not increase"
	case f.Kind == layout.TimeIndex && at.offset < before.offset:
		return "offset decreases"
	}
	return ""
}

// entry shows one entry.
func (d *dumper) entry(table *app.Table, path, what string, i int64, f layout.File, at entry, wrong string) error {
	if table == nil {
		obj := d.out.Object(what).Text("file", path).Int("entry", i)
		if f.Kind == layout.TimeIndex {
			obj.Time("time", at.timestamp)
		}
		obj.Int("offset", at.offset)
		if f.Kind == layout.OffsetIndex {
			obj.Int("position", at.position)
		}
		if f.Base > 0 {
			obj.Int("relative_offset", at.offset-f.Base)
		}
		if wrong != "" {
			obj.String("error", wrong)
		}
		return d.out.Emit(obj)
	}
	cells := []any{at.offset, at.position}
	if f.Kind == layout.TimeIndex {
		cells = []any{app.TimeText(at.timestamp), at.offset}
	}
	if f.Base > 0 {
		cells = append(cells, at.offset-f.Base)
	}
	if wrong != "" {
		cells = append(cells, app.Styled(app.Bad, wrong))
	}
	return table.Row(cells...)
}

// entriesEnd reports the bytes after the last entry.
func (d *dumper) entriesEnd(e *indexfile.Reader) error {
	if excess := e.Length % int64(e.Size); excess > 0 {
		d.damage++
		if err := d.remark(e.Name, "odd_length", excess, fmt.Sprintf("%s after the last whole entry", app.Plural(excess, "byte", "bytes"))); err != nil {
			return err
		}
	}
	if zeros := e.Padding * int64(e.Size); zeros > 0 {
		return d.remark(e.Name, "zeros", zeros, fmt.Sprintf("%s after the entries: preallocated, or left by a crash",
			app.Plural(zeros, "zero byte", "zero bytes")))
	}
	return nil
}

// remark prints a note about bytes that are not entries.
func (d *dumper) remark(path, kind string, size int64, text string) error {
	if d.out.JSON() {
		return d.out.Emit(d.out.Object("gap").Text("file", path).Int("size", size).String("kind", kind))
	}
	return d.out.Linef("%s", d.out.Paint(app.Dim, text))
}

// txnIndex dumps a transaction index.
func (d *dumper) txnIndex(path string, f layout.File) error {
	file, size, err := d.app.OpenFile(path)
	if err != nil {
		return err
	}
	defer file.Close()
	var table *app.Table
	if !d.out.JSON() {
		table = d.out.Table(app.Right("PRODUCER").Wide(8), app.Right("FIRST OFFSET").Wide(12), app.Right("LAST OFFSET").Wide(12), app.Right("LAST STABLE").Wide(12)).Stream()
	}
	b := make([]byte, txnindex.EntrySize)
	last := f.Base - 1
	for i := range size / txnindex.EntrySize {
		d.left--
		if d.left < 0 {
			return nil
		}
		if _, err := vfs.ReadFull(file, b, i*txnindex.EntrySize); err != nil {
			return fmt.Errorf("%s: entry %d: %w", path, i, err)
		}
		e, bad := txnindex.ParseEntry(b)
		if bad == nil && e.LastOffset <= last {
			bad = fmt.Errorf("last offset does not increase")
		}
		if bad != nil {
			d.damage++
		}
		last = max(last, e.LastOffset)
		if err := d.txnEntry(table, path, i, e, bad); err != nil {
			return err
		}
	}
	if excess := size % txnindex.EntrySize; excess > 0 {
		d.damage++
		return d.remark(path, "odd_length", excess, fmt.Sprintf("%s after the last whole entry", app.Plural(excess, "byte", "bytes")))
	}
	return nil
}

func (d *dumper) txnEntry(table *app.Table, path string, i int64, e txnindex.Entry, bad error) error {
	if table == nil {
		obj := d.out.Object("aborted_transaction").Text("file", path).Int("entry", i).Int("producer_id", e.ProducerID).
			Int("first_offset", e.FirstOffset).Int("last_offset", e.LastOffset).Int("last_stable_offset", e.LastStableOffset)
		if bad != nil {
			obj.Text("error", bad.Error())
		}
		return d.out.Emit(obj)
	}
	cells := []any{e.ProducerID, e.FirstOffset, e.LastOffset, e.LastStableOffset}
	if bad != nil {
		cells = append(cells, app.Styled(app.Bad, bad.Error()))
	}
	return table.Row(cells...)
}
