package app

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
)

// Output writes results as text or as one JSON object per line. It is buffered, and is flushed before
// each message on stderr and at the end of the run. After a write error, every call returns that error.
type Output struct {
	w      *bufio.Writer
	format string // table, json, or raw if the command supports it
	Color  bool
	header bool
	bytes  bool
	// lineFlush flushes after every line. It is set when stdout is a terminal.
	lineFlush bool
	// flushed is set for lineWait after LineDone has flushed. A timer costs less than the clock for each line.
	flushed atomic.Bool
	object  Object
}

// JSON reports whether -o json was given.
func (o *Output) JSON() bool { return o.format == "json" }

// Raw reports whether -o raw was given.
func (o *Output) Raw() bool { return o.format == "raw" }

// Write writes p unchanged.
func (o *Output) Write(p []byte) (int, error) { return o.w.Write(p) }

// Flush writes the buffered output to stdout.
func (o *Output) Flush() error { return o.w.Flush() }

// Linef writes a line of text. Arguments may come from files or file names, so they are escaped with
// Visible.
func (o *Output) Linef(format string, args ...any) error {
	shown := make([]any, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case Painted:
			shown[i] = arg
		case string:
			shown[i] = Visible(arg)
		case error:
			shown[i] = Visible(arg.Error())
		case fmt.Stringer:
			shown[i] = Visible(arg.String())
		default: // a number
			shown[i] = arg
		}
	}
	fmt.Fprintf(o.w, format, shown...)
	return o.endLine()
}

func (o *Output) endLine() error {
	o.w.WriteByte('\n')
	return o.LineDone()
}

// LineDone ends a line. On a terminal it always flushes. Otherwise it flushes the first line and then
// at most once per lineWait, so that the reader of a pipe need not wait for a whole large log.
func (o *Output) LineDone() error {
	if o.lineFlush {
		return o.w.Flush()
	}
	if !o.flushed.Load() {
		o.flushed.Store(true)
		time.AfterFunc(lineWait, func() { o.flushed.Store(false) })
		return o.w.Flush()
	}
	_, err := o.w.Write(nil)
	return err
}

// lineWait is the minimum interval between flushes by LineDone when stdout is not a terminal.
const lineWait = 250 * time.Millisecond

// Object begins a JSON object with the given "type". Emit finishes and writes it. Only one object can
// be open at a time, because the buffer is reused.
func (o *Output) Object(kind string) *Object { return o.object.begin(kind) }

// Emit writes the object that Object began, on a line of its own.
func (o *Output) Emit(obj *Object) error {
	o.w.Write(obj.end())
	return o.endLine()
}

// Size formats a size with a unit, or as a plain number if --bytes is set.
func (o *Output) Size(n int64) string {
	if o.bytes {
		return strconv.FormatInt(n, 10)
	}
	return SizeText(n)
}

// Style is an ANSI text attribute. It only adds emphasis: the text alone must carry the meaning.
type Style string

const (
	Good Style = "32"
	Bad  Style = "31"
	Dim  Style = "2"
	Head Style = "1"
)

// Painted is text that is already escaped and can be written to a terminal unchanged.
type Painted string

// Paint escapes s with Visible, and applies style if color is enabled.
func (o *Output) Paint(style Style, s string) Painted {
	s = Visible(s)
	if !o.Color || s == "" {
		return Painted(s)
	}
	return Painted("\x1b[" + string(style) + "m" + s + "\x1b[0m")
}

// Column is a column of a table.
type Column struct {
	Name  string
	Right bool // aligned right, as numbers are
	Width int  // minimum width, for streamed tables

	short, usual string // see Fit
}

// Left is a column that is aligned to the left, for text.
func Left(name string) Column { return Column{Name: name} }

// Right is a column that is aligned to the right, for numbers.
func Right(name string) Column { return Column{Name: name, Right: true} }

// Wide returns the column with a minimum width.
func (c Column) Wide(width int) Column {
	c.Width = width
	return c
}

// Table prints aligned rows. It buffers them until Flush to compute the column widths, unless Stream
// was called.
type Table struct {
	out     *Output
	columns []Column
	rows    [][]cell
	stream  bool
	plain   bool // without a header

	// These describe the row that is being written.
	line    []byte
	cells   int
	width   int // of its last cell
	pending int // spaces that are written only if text follows
}

// cell is the text of a table cell and its style.
type cell struct {
	text  string
	style Style
}

// Styled returns a table cell with a style.
func Styled(style Style, text string) any { return cell{text, style} }

// Table begins a table. It is not for JSON output.
func (o *Output) Table(columns ...Column) *Table {
	t := &Table{out: o, columns: columns}
	for i := range t.columns {
		t.columns[i].Width = max(t.columns[i].Width, utf8.RuneCountInString(t.columns[i].Name))
	}
	return t
}

// Stream makes the table write each row immediately, so that results appear early and memory use is
// constant. A cell that is too wide widens its column for the following rows.
func (t *Table) Stream() *Table {
	t.stream = true
	t.writeHeader()
	return t
}

// Plain omits the header, for tables of names and values.
func (t *Table) Plain() *Table {
	t.plain = true
	return t
}

// Row adds a row. A cell is a string (escaped with Visible), an integer or a Styled value. A row may
// have fewer cells than columns, or one extra cell with a remark.
func (t *Table) Row(cells ...any) error {
	row := make([]cell, len(cells))
	for i, c := range cells {
		switch c := c.(type) {
		case cell:
			row[i] = c
		case string:
			row[i] = cell{text: c}
		default:
			row[i] = cell{text: fmt.Sprint(c)}
		}
		row[i].text = Visible(row[i].text)
	}
	if t.stream {
		return t.writeRow(row)
	}
	for i, c := range row {
		// Nothing follows the last cell, so text there may be of any length.
		if i < len(row)-1 || i < len(t.columns) && t.columns[i].Right {
			t.columns[i].Width = max(t.columns[i].Width, utf8.RuneCountInString(c.text))
		}
	}
	t.rows = append(t.rows, row)
	return nil
}

// Flush writes the buffered rows.
func (t *Table) Flush() error {
	if !t.stream {
		t.writeHeader()
	}
	for _, row := range t.rows {
		t.writeRow(row)
	}
	t.rows = nil
	_, err := t.out.w.Write(nil)
	return err
}

func (t *Table) writeHeader() {
	if !t.out.header || t.plain {
		return
	}
	names := make([]cell, len(t.columns))
	for i, c := range t.columns {
		names[i] = cell{c.Name, Head}
	}
	t.writeRow(names)
}

func (t *Table) writeRow(row []cell) error {
	for _, c := range row {
		t.Cell(c.style, []byte(c.text))
	}
	return t.EndRow()
}

// Cell adds a cell to the next row of a streamed table. Unlike Row, it allocates nothing. The text is escaped with Visible.
func (t *Table) Cell(style Style, text []byte) *Table {
	width := len(text)
	if escaping.PlainLen(text) < len(text) {
		text = []byte(Visible(string(text)))
		width = utf8.RuneCount(text)
	}
	if t.cells > 0 {
		t.pending += t.padding(t.cells-1, t.width, false) + len("  ")
	}
	t.pending += t.padding(t.cells, width, true)
	t.cells++
	t.width = width
	if len(text) == 0 {
		return t
	}
	line := t.line
	for range t.pending {
		line = append(line, ' ')
	}
	if t.out.Color {
		text = []byte(t.out.Paint(style, string(text)))
	}
	t.line, t.pending = append(line, text...), 0
	return t
}

// Int is Cell for a number.
func (t *Table) Int(n int64) *Table {
	var digits [20]byte
	return t.Cell("", strconv.AppendInt(digits[:0], n, 10))
}

// padding returns the number of spaces before a cell, or after it. In a streamed table the cell widens its column.
func (t *Table) padding(column, width int, before bool) int {
	if column >= len(t.columns) || t.columns[column].Right != before {
		return 0
	}
	c := &t.columns[column]
	if t.stream {
		c.Width = max(c.Width, width)
	}
	return max(c.Width-width, 0)
}

// EndRow writes the row that Cell has begun.
func (t *Table) EndRow() error {
	t.out.w.Write(t.line)
	t.line, t.cells, t.pending = t.line[:0], 0, 0
	return t.out.endLine()
}

func newOutput(w io.Writer) *Output {
	b := bufio.NewWriterSize(w, 64<<10)
	return &Output{w: b, format: "table", header: true, object: Object{w: b}}
}

// Progress shows the progress of a command as one line on stderr, which appears after one second and is
// updated in place. It shows nothing if stderr is not a terminal or -q is set. It is not safe for
// concurrent use.
type Progress struct {
	app   *App
	what  string
	Began time.Time
	// Remark, if not empty, follows the amount in parentheses.
	Remark string
	last   time.Time // when the line was written; zero before that
}

const (
	progressAfter = time.Second
	progressEvery = 200 * time.Millisecond
)

// Progress starts a progress line with a label such as "checking".
func (a *App) Progress(what string) *Progress {
	return &Progress{app: a, what: what, Began: a.Now()}
}

// Update records that done of total bytes are processed, and redraws at most once per progressEvery.
// Each call reads the clock. A total of 0 means unknown.
func (p *Progress) Update(done, total int64) {
	if p.app.Quiet || !p.app.StderrTerminal {
		return
	}
	now := p.app.Now()
	if now.Sub(p.Began) < progressAfter || now.Sub(p.last) < progressEvery {
		return
	}
	p.last = now
	amount := SizeText(done)
	if total > 0 {
		amount = fmt.Sprintf("%3d%% of %s", min(100, done*100/total), SizeText(total))
	}
	if p.Remark != "" {
		amount += " (" + Visible(p.Remark) + ")"
	}
	fmt.Fprintf(p.app.Stderr, "\r\x1b[K%s %s", Visible(p.what), amount)
}

// Clear removes the line. Call it before writing anything else to the terminal,
// and at the end.
func (p *Progress) Clear() {
	if !p.last.IsZero() {
		fmt.Fprint(p.app.Stderr, "\r\x1b[K")
		p.last = time.Time{}
	}
}

// LogObject begins a JSON object about one log, with the key "partition" unless partition is "".
func (a *App) LogObject(kind, partition string) *Object {
	obj := a.Out.Object(kind)
	if partition != "" {
		obj.Text("partition", partition)
	}
	return obj
}

// LogHeading prints the name of the log that the following text describes. A write error is returned by
// the next write.
func (a *App) LogHeading(partition string) {
	if partition != "" && !a.Out.JSON() {
		a.Out.Linef("%s", a.Out.Paint(Head, partition))
	}
}

// EndTable prints a table and returns unread, the error for rows that could not be read. If there is an
// error and no row, it prints nothing.
func EndTable(out *Output, table *Table, rows int, unread error) error {
	if !out.JSON() && (rows > 0 || unread == nil) {
		if err := table.Flush(); err != nil {
			return err
		}
	}
	return unread
}
