// Package condition keeps the health of a log directory in step with its log. A Board sits behind the
// directory's loggers and sees each warning and error, whatever level the user's logger shows. It
// reports the line unless its Kind says why it need not, so a new message is reported by default.
package condition

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/properties"
)

// Cause is the kind of a condition, and the label of its metric.
type Cause string

// The causes. docs/server/monitoring.md explains each one.
const (
	MissingSegment   Cause = "missing_segment"
	MissingPartition Cause = "missing_partition"
	HungDisk         Cause = "hung_disk"
	RemoteStore      Cause = "remote_store"
	Forwarding       Cause = "forwarding"
	// Logged is every problem that has no cause of its own.
	Logged Cause = "logged_problem"
)

// Recent is how long a problem is reported after its last line, if nothing says when it ends.
const Recent = 15 * time.Minute

// Condition is a state that needs an operator. Cause and Subject identify it.
type Condition struct {
	Cause Cause
	// Subject tells conditions of one cause apart, such as by a partition's name. It is not shown.
	Subject string
	// Lasts, if not nil, is called at each health check, with no lock held. The condition ends when it
	// returns false. It must not wait.
	Lasts func() bool
	// Level can make the line an error.
	Level slog.Level
	// Repeats logs each line, for a caller that decides by itself when to repeat one.
	Repeats bool
}

// Raise logs a warning, and reports it until Clear is called or c.Lasts returns false. While the condition
// lasts, the same line is not logged again. A logger without a Board only logs.
func (c Condition) Raise(log *slog.Logger, message string, args ...any) {
	log.Log(context.WithValue(context.Background(), orderKey{}, order{Condition: c}), max(c.Level, slog.LevelWarn), message, args...)
}

// Clear ends the condition and logs that. It does nothing if the condition was not raised.
func (c Condition) Clear(log *slog.Logger) {
	if h, ok := log.Handler().(*handler); ok {
		h.board.end(key{c.Cause, c.Subject}, nil)
	}
}

// order tells a Board, through the context of a record, what to do with that record.
type order struct {
	Condition
	handled bool // an outer handler has seen the record
}

type orderKey struct{}

// Report is a condition that lasts.
type Report struct {
	Cause Cause
	// Text is the message of the log's line, with its fields.
	Text  string
	Since time.Time
}

// Board lists the conditions of one log directory. The zero value is ready for use.
type Board struct {
	// Checked, if not nil, reports whether another health check finds the state that caused an error.
	// That check also sees the state end, so a plain line with such an error is not reported.
	Checked func(error) bool

	mu      sync.Mutex
	entries map[key]*entry

	advising sync.Mutex // guards budgets; taken before mu
	budgets  map[Cause]lineBudget
}

type key struct {
	cause   Cause
	subject string
}

type entry struct {
	Report
	lasts   func() bool
	out     slog.Handler // gets the line about the end; nil if the entry only expires
	advised time.Time    // when an advisory was last raised
}

// Logger returns a logger that reports to b, and writes to log unless that is nil.
func (b *Board) Logger(log *slog.Logger) *slog.Logger {
	if log == nil {
		return slog.New(&handler{board: b, out: slog.DiscardHandler})
	}
	if h, ok := log.Handler().(*handler); ok && h.board == b {
		return log
	}
	return slog.New(&handler{board: b, out: log.Handler()})
}

// Reports returns the conditions that last, sorted by cause and text.
func (b *Board) Reports() []Report {
	b.mu.Lock()
	entries := maps.Clone(b.entries)
	b.mu.Unlock()
	var reports []Report
	for k, e := range entries {
		if e.lasts == nil || e.lasts() {
			reports = append(reports, e.Report)
		} else {
			b.end(k, e)
		}
	}
	slices.SortFunc(reports, func(a, b Report) int { return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Text, b.Text)) })
	return reports
}

// put adds or replaces an entry, and reports whether its text is new.
func (b *Board) put(k key, e *entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.entries == nil {
		b.entries = map[key]*entry{}
	}
	before := b.entries[k]
	if before != nil {
		e.Since = before.Since
	}
	b.entries[k] = e
	return before == nil || before.Text != e.Text
}

// end removes an entry. If only is not nil, it leaves an entry that has replaced that one.
func (b *Board) end(k key, only *entry) {
	b.mu.Lock()
	e := b.entries[k]
	if e == nil || only != nil && e != only {
		b.mu.Unlock()
		return
	}
	delete(b.entries, k)
	b.mu.Unlock()
	if e.out != nil {
		// This has the level Warn so that a log that shows the problem also shows its end.
		slog.New(e.out).Warn("a problem has ended", "problem", e.Text)
	}
}

type handler struct {
	board *Board
	out   slog.Handler
	attrs []slog.Attr
}

func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || h.out.Enabled(ctx, level)
}

func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.board, h.out.WithAttrs(attrs), slices.Concat(h.attrs, attrs)}
}

func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.board, h.out.WithGroup(name), h.attrs}
}

func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	o, raised := ctx.Value(orderKey{}).(order)
	if r.Level >= slog.LevelWarn && !o.handled {
		r = forOperator(r)
	}
	switch cause := reportedCause(ctx); {
	case r.Level < slog.LevelWarn || o.handled:
	case raised && o.Cause.IsAdvisory():
		write, skipped := h.board.advise(key{o.Cause, o.Subject}, &entry{Report: Report{o.Cause, h.text(r), r.Time}, lasts: o.Lasts})
		if !write {
			return nil
		}
		if skipped > 0 {
			r.Add("skipped_lines", skipped)
		}
	case raised:
		isNew := h.board.put(key{o.Cause, o.Subject}, &entry{Report: Report{o.Cause, h.text(r), r.Time}, lasts: o.Lasts, out: h.out})
		if !isNew && !o.Repeats {
			return nil
		}
	case cause != "" && !h.isChecked(r):
		// The message is the key, so the board stays small however many lines there are.
		logged := time.Now()
		h.board.put(key{cause, r.Message}, &entry{Report: Report{cause, h.text(r), r.Time}, lasts: func() bool { return time.Since(logged) < Recent }})
	}
	if !h.out.Enabled(ctx, r.Level) {
		return nil
	}
	return h.out.Handle(context.WithValue(ctx, orderKey{}, order{handled: true}), r)
}

// forOperator returns r with the names of settings in its errors, where they have those of Go options.
func forOperator(r slog.Record) slog.Record {
	next := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		if err, ok := a.Value.Any().(error); ok {
			original := fmt.Sprint(err)
			if text := properties.ForOperator(original); text != original {
				a.Value = slog.AnyValue(reworded{err, text})
			}
		}
		next.AddAttrs(a)
		return true
	})
	return next
}

type reworded struct {
	cause error
	text  string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.cause }

func (h *handler) isChecked(r slog.Record) (checked bool) {
	r.Attrs(func(a slog.Attr) bool {
		err, ok := a.Value.Any().(error)
		checked = ok && h.board.Checked != nil && h.board.Checked(err)
		return !checked
	})
	return checked
}

// text returns the record as one line. The fields "repair", which is a command, and "advice" come last.
func (h *handler) text(r slog.Record) string {
	var fields []string
	var remedy string
	add := func(a slog.Attr) bool {
		switch a.Key {
		case "dir": // the same for the whole board
		case "repair":
			remedy = "; run: " + a.Value.String()
		case "advice":
			remedy = "; " + a.Value.String()
		default:
			fields = append(fields, fmt.Sprintf("%s=%.500s", a.Key, a.Value))
		}
		return true
	}
	for _, a := range h.attrs {
		add(a)
	}
	r.Attrs(add)
	text := r.Message
	if len(fields) > 0 {
		text += " (" + strings.Join(fields, ", ") + ")"
	}
	return strings.ReplaceAll(text+remedy, "\n", "; ")
}
