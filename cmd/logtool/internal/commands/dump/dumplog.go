package dump

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// logDump shows the batches of one log file.
type logDump struct {
	*dumper
	path, name string
	base       int64
	last       bool // no segment follows: the end may be incomplete
	end        int64
	cut        bool // by --max-bytes

	walker segment.Walker
	it     record.Iterator
	table  *app.Table
	text   []byte // of a cell, a record or --hex
}

// log dumps the .log file at path. Memory use is bounded by its largest batch.
func (d *dumper) log(path string, base int64, last bool) error {
	f, size, err := d.app.OpenFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	l := &logDump{dumper: d, path: path, name: filepath.Base(path), base: base, last: last, end: size}
	if limit := d.opts.maxBytes; limit > 0 && limit < size {
		l.end, l.cut = limit, true
	}
	if err := l.begin(); err != nil {
		return err
	}
	progress := d.app.Progress("dumping " + l.name)
	defer progress.Clear()
	l.walker.SkipChecksums = d.opts.noVerify
	l.walker.Reset(f, base, l.seek(f), l.end)
	l.walker.Ahead().Begin(ahead.Options{})
	defer l.walker.Ahead().End()
	for d.left > 0 && l.walker.Next() {
		if err := app.Interrupted(d.ctx); err != nil {
			return err
		}
		part := l.walker.Part()
		if !d.app.StdoutTerminal {
			progress.Update(part.Position, l.end)
		}
		if more, err := l.part(part); err != nil || !more {
			return err
		}
	}
	if err := l.walker.Err(); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// begin writes what comes before the batches.
func (l *logDump) begin() error {
	if l.out.JSON() {
		return nil
	}
	if err := l.out.Linef("%s", l.out.Paint(app.Head, l.name)); err != nil || l.opts.hex {
		return err
	}
	offsets := 2*len(strconv.FormatInt(l.base, 10)) + 4
	l.table = l.out.Table(app.Right("POSITION").Wide(10), app.Left("OFFSETS").Wide(offsets), app.Right("RECORDS"),
		app.Right("SIZE").Wide(7), app.Left("CODEC").Wide(6), app.Left("CRC").Wide(3), app.Left("MAX TIME").Wide(24), app.Left("NOTE")).Stream()
	return nil
}

// seek returns the position at which to start scanning for the first requested offset. It uses an index
// entry only if the entry points at a batch.
func (l *logDump) seek(f vfs.File) int64 {
	if l.from <= l.base || l.cut {
		return 0
	}
	entry, err := l.floor()
	switch {
	case errors.Is(err, fs.ErrNotExist) || err == nil && entry.Position == 0:
		return 0
	case err == nil && l.leadsToBatch(f, entry):
		return entry.Position
	case err == nil:
		err = fmt.Errorf("no batch at position %d contains offset %d", entry.Position, entry.Offset)
	}
	l.app.Warnf("%s: %v; reading from the start of the log instead", layout.OffsetIndexName(l.base), err)
	return 0
}

// leadsToBatch reports whether an entry points at a batch whose base offset is at most the entry's
// offset. An entry may hold the last offset of several batches that were appended together, or the
// first offset of one.
func (l *logDump) leadsToBatch(f vfs.File, e index.Entry) bool {
	left := l.end - e.Position
	if left <= 0 {
		return false
	}
	head := make([]byte, min(left, record.HeaderSize))
	if _, err := vfs.ReadFull(f, head, e.Position); err != nil {
		return false
	}
	s, err := record.Summarize(head)
	return err == nil && int64(s.Size) <= left && s.BaseOffset >= l.base && s.BaseOffset <= e.Offset
}

func (l *logDump) floor() (index.Entry, error) {
	f, _ := layout.ParseFile(l.name)
	if f.Kind != layout.Log {
		return index.Entry{}, nil // a copy of a log, or a snapshot, has no index
	}
	entries, err := l.openIndex(filepath.Join(filepath.Dir(l.path), layout.SegmentFileName(layout.OffsetIndex, l.base, f.State)), indexfile.OffsetEntrySize)
	if err != nil {
		return index.Entry{}, err
	}
	defer entries.Close()
	offset, position, err := entries.Floor(l.base, l.from)
	return index.Entry{Offset: offset, Position: position}, err
}

// part shows one batch or damaged range. It returns false when the requested range is complete.
func (l *logDump) part(p segment.Part) (bool, error) {
	s := p.Summary
	switch p.Kind {
	case segment.Whole:
		if s.LastOffset < l.from {
			return true, nil
		}
		if s.BaseOffset >= l.to && s.LastOffset >= l.to { // a legacy wrapper message stores its last offset
			return false, nil
		}
		if l.times.IsSet() {
			if b, err := l.loaded(p); err != nil || !l.times.Touches(b, &l.it) {
				return true, err
			}
		}
		return true, l.batch(p)
	case segment.Damaged:
		l.damage++
		return true, l.batch(p)
	case segment.Unreadable:
		l.damage++
		return true, l.gap(p, "unreadable", fmt.Sprintf("%s unreadable: %v", app.Plural(p.Size, "byte", "bytes"), p.Err), app.Bad)
	}
	return true, l.tail(p)
}

// tail shows trailing bytes that are not a whole batch. In the last segment they are not damage:
// opening the log for writing truncates them.
func (l *logDump) tail(p segment.Part) error {
	if l.cut && p.Kind == segment.Torn {
		return nil
	}
	kind, text := "torn", fmt.Sprintf("torn tail: %s of a batch", app.Plural(p.Size, "byte", "bytes"))
	if p.Kind == segment.Zeros {
		kind, text = "zeros", app.Plural(p.Size, "zero byte", "zero bytes")
	}
	held := heldByWriter(l.app.FS, l.path)
	switch {
	case !l.last && (p.Kind != segment.Zeros || !held):
		l.damage++
		return l.gap(p, kind, text+", though another segment follows", app.Bad)
	case held:
		kind = "in_progress"
		what := "are being written"
		if p.Kind == segment.Zeros {
			what = "are preallocated"
		}
		text = fmt.Sprintf("in progress: %s %s", app.Plural(p.Size, "byte", "bytes"), what)
	default:
		l.app.Warnf("%s: %s at position %d; opening the log for writing cuts it off", l.path, text, p.Position)
	}
	return l.gap(p, kind, text, app.Dim)
}

// gap shows bytes that are not a batch.
func (l *logDump) gap(p segment.Part, kind, text string, style app.Style) error {
	l.left--
	if l.out.JSON() {
		obj := l.out.Object("gap").Text("file", l.path).Int("position", p.Position).Int("size", p.Size).String("kind", kind)
		return l.out.Emit(obj.Text("error", p.Err.Error()))
	}
	if !l.opts.hex {
		return l.table.Row(p.Position, app.Styled(style, text))
	}
	if err := l.out.Linef("position %d: %s", p.Position, text); err != nil {
		return err
	}
	const shown = 64
	b, err := l.walker.Bytes(shown)
	if err == nil {
		_, err = l.out.Write(appendHex(l.text[:0], b))
	}
	return err
}

// appendHex appends bytes as lines in the form of record.AppendAnnotated.
func appendHex(dst, b []byte) []byte {
	for at := 0; at < len(b); at += 16 {
		line := b[at:min(at+16, len(b))]
		dst = fmt.Appendf(dst, "%02d-%02d: % x\n", at, at+len(line), line)
	}
	return dst
}

// batch shows a batch, whole or not.
func (l *logDump) batch(p segment.Part) error {
	l.left--
	b, err := l.loaded(p)
	if err != nil {
		return err
	}
	switch {
	case l.out.JSON():
		if err := l.emitBatch(p, b); err != nil {
			return err
		}
	case l.opts.hex:
		return l.annotate(p, b)
	default:
		if err := l.row(p, b); err != nil {
			return err
		}
	}
	if !l.opts.records {
		return nil
	}
	return l.recordsOf(p, b)
}

// loaded reads a batch. It skips a damaged batch above a size limit, because the size may be wrong.
func (l *logDump) loaded(p segment.Part) (record.Batch, error) {
	const most = 64 << 20
	if p.Kind == segment.Damaged && p.Size > most {
		return record.Batch{}, nil
	}
	b, err := l.walker.Batch()
	if err != nil {
		return b, fmt.Errorf("%s: position %d: %w", l.path, p.Position, err)
	}
	return b, nil
}

// row shows the header of a batch as a line of the table.
func (l *logDump) row(p segment.Part, b record.Batch) error {
	first := p.Summary.BaseOffset
	if p.Summary.Magic < record.MagicV2 && b.Bytes() != nil {
		if at, err := b.FirstOffset(&l.it); err == nil {
			first = at
		}
	}
	text := strconv.AppendInt(append(l.text[:0], '['), first, 10)
	text = strconv.AppendInt(append(text, ", "...), p.Summary.LastOffset+1, 10)
	row := l.table.Int(p.Position).Cell("", append(text, ')'))
	if b.Bytes() != nil && b.Count() >= 0 {
		row.Int(int64(b.Count()))
	} else {
		row.Cell("", []byte("-"))
	}
	codec := "?"
	if b.Bytes() != nil {
		codec = codecText(b)
	}
	row.Int(p.Size).Cell("", []byte(codec))
	switch {
	case p.Kind == segment.Damaged:
		row.Cell(app.Bad, []byte("BAD"))
	case l.opts.noVerify:
		row.Cell("", []byte("-"))
	default:
		row.Cell("", []byte("ok"))
	}
	text = app.AppendTime(text[:0], p.Summary.MaxTimestamp)
	row.Cell("", text)
	l.text = text[:0]
	if b.Bytes() != nil {
		l.text = appendNotes(l.text, b)
	}
	if p.Summary.LastOffset-l.base > 1<<31-1 {
		l.text = appendNote(l.text, "offset beyond the 31 bits of a segment")
	}
	if p.Kind == segment.Damaged {
		l.text = appendNote(l.text, p.Err.Error())
	}
	return row.Cell("", l.text).EndRow()
}

// codecText returns the name of a batch's codec, which may be invalid.
func codecText(b record.Batch) string {
	if c := b.Codec(); c.Valid() {
		return c.String()
	}
	return fmt.Sprintf("unknown codec %d", b.Codec())
}

// appendNote adds an item to a list.
func appendNote(list []byte, note string) []byte {
	if len(list) > 0 {
		list = append(list, ", "...)
	}
	return append(list, note...)
}

// appendNotes lists the unusual properties of a batch.
func appendNotes(list []byte, b record.Batch) []byte {
	if b.Magic() < record.MagicV2 {
		list = strconv.AppendInt(appendNote(list, "magic "), int64(b.Magic()), 10)
	}
	if b.TimestampType() == record.LogAppendTime {
		list = appendNote(list, "append time")
	}
	if b.IsControl() {
		list = appendNote(list, "control")
	}
	if b.IsTransactional() {
		list = appendNote(list, "transactional")
	}
	if b.HasProducerID() {
		list = strconv.AppendInt(appendNote(list, "producer "), b.ProducerID(), 10)
		list = strconv.AppendInt(append(list, " epoch "...), int64(b.ProducerEpoch()), 10)
		list = strconv.AppendInt(append(list, " sequence "...), int64(b.BaseSequence()), 10)
	}
	if at, some := b.DeleteHorizon(); some {
		list = app.AppendTime(appendNote(list, "delete horizon "), at)
	}
	if epoch := b.LeaderEpoch(); epoch > 0 {
		list = strconv.AppendInt(appendNote(list, "leader epoch "), int64(epoch), 10)
	}
	return list
}

// emitBatch shows the header of a batch as a JSON object.
func (l *logDump) emitBatch(p segment.Part, b record.Batch) error {
	s := p.Summary
	obj := l.out.Object("batch").Text("file", l.path).Int("position", p.Position).Int("size", p.Size).
		Int("magic", int64(s.Magic)).Int("base_offset", s.BaseOffset).Int("last_offset", s.LastOffset)
	switch {
	case l.opts.noVerify:
		obj.Null("valid")
	default:
		obj.Bool("valid", p.Kind == segment.Whole)
	}
	if p.Err != nil {
		obj.Text("error", p.Err.Error())
	}
	obj.Time("max_time", s.MaxTimestamp)
	if b.Bytes() == nil {
		return l.out.Emit(obj)
	}
	obj.Int("crc", int64(b.CRC())).String("codec", codecText(b)).String("timestamp_type", b.TimestampType().String())
	if count := b.Count(); count >= 0 {
		obj.Int("records", int64(count))
	} else {
		obj.Null("records")
	}
	if s.Magic >= record.MagicV2 {
		obj.Time("base_time", b.BaseTimestamp()).Int("leader_epoch", int64(b.LeaderEpoch())).
			Int("producer_id", b.ProducerID()).Int("producer_epoch", int64(b.ProducerEpoch())).
			Int("base_sequence", int64(b.BaseSequence())).
			Bool("transactional", b.IsTransactional()).Bool("control", b.IsControl())
		if at, some := b.DeleteHorizon(); some {
			obj.Time("delete_horizon", at)
		} else {
			obj.Null("delete_horizon")
		}
	}
	return l.out.Emit(obj)
}

// annotate shows a batch as annotated bytes.
func (l *logDump) annotate(p segment.Part, b record.Batch) error {
	state := ""
	if p.Kind == segment.Damaged {
		state = ": " + p.Err.Error()
	}
	if err := l.out.Linef("position %d%s", p.Position, state); err != nil || b.Bytes() == nil {
		return err
	}
	if l.opts.records {
		l.text = record.AppendAnnotated(l.text[:0], b)
	} else {
		l.text = record.AppendAnnotatedHeader(l.text[:0], b)
	}
	_, err := l.out.Write(l.text)
	return err
}

// recordsOf shows the records of a batch, up to the first damaged one.
func (l *logDump) recordsOf(p segment.Part, b record.Batch) error {
	if b.Bytes() == nil {
		return nil
	}
	err := l.it.Reset(b)
	for err == nil && l.it.Next() {
		r := l.it.Record()
		if r.Offset < l.from || r.Offset >= l.to || !l.times.Has(r.Timestamp) {
			continue
		}
		if err := l.record(p, b, r); err != nil {
			return err
		}
	}
	if err == nil {
		err = l.it.Err()
	}
	if err == nil {
		return nil
	}
	if p.Kind == segment.Whole { // a damaged batch is already counted
		l.damage++
	}
	if l.out.JSON() {
		return l.out.Emit(l.out.Object("bad_records").Text("file", l.path).Int("position", p.Position).Text("error", err.Error()))
	}
	return l.out.Linef("%s%s", recordIndent, l.out.Paint(app.Bad, err.Error()))
}

const recordIndent = "            "

// record shows one record.
func (l *logDump) record(p segment.Part, b record.Batch, r *record.Record) error {
	if l.out.JSON() {
		obj := l.out.Object("record").Text("file", l.path).Int("position", p.Position).Record(r)
		if b.IsControl() {
			obj.Text("control", controlText(r))
		}
		return l.out.Emit(obj)
	}
	text := strconv.AppendInt(append(l.text[:0], recordIndent...), r.Offset, 10)
	if b.IsControl() {
		text = append(append(text, "  control "...), controlText(r)...)
	} else {
		text = app.AppendQuoted(append(text, "  key "...), r.Key, 64)
		text = append(append(text, "  value "...), valueSize(l.out, r.Value)...)
	}
	text = strconv.AppendInt(append(text, "  headers "...), int64(len(r.Headers)), 10)
	for i := range r.Headers {
		text = strconv.AppendQuote(append(text, ' '), r.Headers[i].Key)
		text = app.AppendQuoted(append(text, '='), r.Headers[i].Value, 64)
	}
	l.text = append(app.AppendTime(append(text, "  "...), r.Timestamp), '\n')
	if _, err := l.out.Write(l.text); err != nil {
		return err
	}
	return l.out.LineDone()
}

// valueSize formats the size of a value, or "null".
func valueSize(out *app.Output, value []byte) string {
	if value == nil {
		return "null"
	}
	return out.Size(int64(len(value)))
}

// controlText describes a control record.
func controlText(r *record.Record) string {
	t, stored, err := record.ParseControl(r.Key)
	switch {
	case err != nil:
		return err.Error()
	case t == record.UnknownControl:
		return fmt.Sprintf("%s(%d)", t, stored)
	}
	if m, err := record.ParseEndTxnMarker(r.Key, r.Value); err == nil {
		return fmt.Sprintf("%s coordinator epoch %d", t, m.CoordinatorEpoch)
	}
	return t.String()
}

// resolveInFile resolves --from and --to against a single .log file.
func (d *dumper) resolveInFile(path string, base int64) error {
	f, size, err := d.app.OpenFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if d.offsets.OnlyAbsolute() {
		d.from, d.to = d.offsets.Absolute(d.from, d.to)
		return nil
	}
	bounds := seglog.Offsets{Start: base, End: base}
	w := segment.Walker{SkipChecksums: true}
	w.Reset(f, base, 0, size)
	for w.Next() { // the dump reports a read error
		if w.Part().Kind == segment.Whole {
			bounds.End = w.Part().Summary.LastOffset + 1
		}
	}
	d.from, d.to, err = d.offsets.Within(bounds)
	return err
}
