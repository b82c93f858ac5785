package console

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/version"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

//go:embed web
var web embed.FS

// data is what a template shows. page adds the keys that every page has.
type data map[string]any

// templates parses the files when the first page is asked for. html/template escapes all that they insert,
// and no function here returns a type that it trusts.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"commas":    func(n any) string { return app.Commas(toInt64(n)) },
		"size":      func(n any) string { return sizeText(toInt64(n)) },
		"plural":    func(n any, one, many string) string { return app.Plural(toInt64(n), one, many) },
		"orDash":    func(n any) string { return app.OrDash(toInt64(n)) },
		"time":      func(t any) string { return strings.NewReplacer("T", " ", "Z", "").Replace(app.TimeText(toInt64(t))) },
		"age":       func(t any) string { return app.AgeText(time.Now().UnixMilli(), toInt64(t)) },
		"seconds":   func(d time.Duration) string { return d.Round(100 * time.Millisecond).String() },
		"text":      func(v any) string { return app.Visible(properties.ForOperator(fmt.Sprint(v))) },
		"name":      app.Escaped,
		"percent":   func(x float64) string { return fmt.Sprintf("%.3f%%", x) },
		"add":       func(a, b any) int64 { return toInt64(a) + toInt64(b) },
		"recordURL": recordURL,
		"list":      func(items ...any) []any { return items },
		"assigned":  assigned,
	}).ParseFS(web, "web/*.html"))
})

// toInt64 returns a number, or a time in milliseconds.
func toInt64(v any) int64 {
	switch v := v.(type) {
	case int:
		return int64(v)
	case int32:
		return int64(v)
	case time.Time:
		if v.IsZero() {
			return record.NoTimestamp
		}
		return v.UnixMilli()
	}
	return v.(int64)
}

func sizeText(n int64) string {
	switch {
	case n < 0:
		return "-"
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return app.SizeText(n)
}

// assigned writes the partitions of a member as "orders 0, 1; payments 2".
func assigned(partitions []offsetslog.TopicPartition) string {
	var text strings.Builder
	for i, tp := range partitions {
		switch {
		case i == 0:
			text.WriteString(app.Escaped(tp.Topic) + " ")
		case tp.Topic != partitions[i-1].Topic:
			text.WriteString("; " + app.Escaped(tp.Topic) + " ")
		default:
			text.WriteString(", ")
		}
		fmt.Fprint(&text, tp.Partition)
	}
	return text.String()
}

func serveStatic(w http.ResponseWriter, r *http.Request) {
	kind := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}[path.Ext(r.PathValue("file"))]
	body, err := fs.ReadFile(web, "web/"+r.PathValue("file"))
	if err != nil || kind == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", kind) // the system's table of types may be wrong
	_, _ = w.Write(body)
}

// maxNotes is how many warnings a page shows.
const maxNotes = 10

// page renders the template with the given name.
func (r *request) page(name, title string, d data) (*response, error) {
	section, _, _ := strings.Cut(strings.TrimPrefix(r.http.URL.Path, "/"), "/")
	d["Title"], d["Section"], d["Query"], d["Form"], d["Here"] = title, section, r.query, r.http.PostForm, r.http.URL.EscapedPath()
	d["Writable"], d["Pending"], d["Version"] = r.opts.Path == "", r.counting.Pending, version.Number
	if r.opts.Server.Security.Users != nil && r.session != nil {
		d["User"] = r.client.User
	}
	if r.session != nil {
		notes := slices.Compact(slices.Collect(strings.Lines(r.notes.String())))
		for i, note := range notes {
			notes[i] = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(note), "logtool: "), "warning: ")
		}
		d["Notes"], d["Source"] = notes[:min(len(notes), maxNotes)], r.source()
	}
	var body bytes.Buffer
	if err := templates().ExecuteTemplate(&body, name, d); err != nil {
		return nil, err
	}
	return &response{status: http.StatusOK, header: http.Header{"Content-Type": {"text/html; charset=utf-8"}}, body: body.Bytes()}, nil
}

// source names what the console shows.
func (r *request) source() string {
	if r.live != nil {
		return r.live.Dir.Path()
	}
	return r.run.Shown(r.path)
}

// refusedForm shows a page again, with what the user has typed and why it was refused.
func (r *request) refusedForm(cause error, name, title string, d data) (*response, error) {
	d["Error"] = r.explain(cause)
	resp, err := r.page(name, title, d)
	if err == nil {
		resp.status = statusOf(cause)
	}
	return resp, err
}

// explain returns the text of an error, and the advice that logtool prints with it.
func (r *request) explain(err error) string {
	text := err.Error()
	if r.session != nil {
		if try := r.run.Advice(err); try != "" {
			text += ". Try: " + try
		}
		text = r.run.Shown(text)
	}
	return app.Visible(properties.ForOperator(text))
}

func (r *request) errorPage(cause error) *response {
	status := statusOf(cause)
	title := http.StatusText(status)
	if app.IsDamage(cause) {
		title = "Damaged"
	}
	resp, err := r.refusedForm(cause, "error", title, data{})
	if err != nil {
		resp = &response{status: status, header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, body: []byte(cause.Error())}
	}
	if status == http.StatusUnauthorized {
		resp.header.Set("WWW-Authenticate", `Basic realm="seglog", charset="UTF-8"`)
	}
	return resp
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, errLogin):
		return http.StatusUnauthorized
	case errors.Is(err, errDenied), errors.Is(err, errReadOnly), kafka.IsDenied(err):
		return http.StatusForbidden
	case errors.Is(err, errNotServing), errors.Is(err, kafka.ErrUnreachable), errors.Is(err, seglog.ErrRemoteUnavailable), kafka.IsPassing(err):
		return http.StatusServiceUnavailable
	case errors.Is(err, offsetslog.ErrNonEmptyGroup), kafka.IsExisting(err):
		return http.StatusConflict
	case app.Status(err) == app.StatusNotFound, errors.Is(err, offsetslog.ErrGroupNotFound):
		return http.StatusNotFound
	case app.Status(err) == app.StatusUsage, kafka.IsRefusal(err):
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}
