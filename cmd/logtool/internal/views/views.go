// Package views has the templates and the static files of the console.
package views

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

//go:embed web
var web embed.FS

// Render returns the page with the given name.
func Render(name string, data any) ([]byte, error) {
	var page bytes.Buffer
	err := templates().ExecuteTemplate(&page, name, data)
	return page.Bytes(), err
}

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
		"recordURL": RecordURL,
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

// ServeStatic sends the style sheet, the script or the icon that the path value "file" names.
func ServeStatic(w http.ResponseWriter, r *http.Request) {
	kind := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}[path.Ext(r.PathValue("file"))]
	body, err := fs.ReadFile(web, "web/"+r.PathValue("file"))
	if err != nil || kind == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", kind) // the system's table of types may be wrong
	_, _ = w.Write(body)
}

// RecordURL is the page of a record.
func RecordURL(topic string, partition int32, offset int64) string {
	return fmt.Sprintf("/topics/%s/%d/%d", topic, partition, offset)
}
