package console

import (
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/views"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/base/version"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
)

// data is what a template shows. page adds the keys that every page has.
type data map[string]any

// maxNotes is how many warnings a page shows.
const maxNotes = 10

// page renders the template with the given name.
func (r *request) page(name, title string, d data) (*response, error) {
	section, _, _ := strings.Cut(strings.TrimPrefix(r.http.URL.Path, "/"), "/")
	d["Title"], d["Section"], d["Query"], d["Form"], d["Here"] = title, section, r.query, r.http.PostForm, r.http.URL.EscapedPath()
	d["GroupsInDoubt"] = r.groupsInDoubt()
	if r.session != nil && section != "storage" { // a strip has the damage of its partition
		found := r.checks.Found(r.run.FS, func(log string) bool { return r.opened[log] })
		d["Damage"] = found[:min(len(found), maxNotes)]
	}
	d["Writable"], d["Pending"], d["Version"] = r.opts.Path == "" || r.broker != "", r.counting.Pending, version.Number
	d["OfServer"] = r.opts.Path == ""
	d["May"], d["Token"], d["Once"] = offers{r}, r.Token(r.client.User), rand.Text()
	if r.Server.Security.Users != nil && r.session != nil {
		d["User"] = r.client.User
	}
	if r.session != nil {
		notes := slices.Compact(slices.Collect(strings.Lines(r.notes.String())))
		for i, note := range notes {
			notes[i] = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(note), "logtool: "), "warning: ")
		}
		d["Notes"], d["Source"] = notes[:min(len(notes), maxNotes)], r.source()
	}
	body, err := views.Render(name, d)
	if err != nil {
		return nil, err
	}
	return &response{status: http.StatusOK, header: http.Header{"Content-Type": {"text/html; charset=utf-8"}}, body: r.AddBasePath(body)}, nil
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
		resp.status, resp.refusal = statusOf(cause), r.explain(cause)
	}
	return resp, err
}

// explain returns the text of an error, and the advice that logtool prints with it.
func (r *request) explain(err error) string {
	text := err.Error()
	if r.session != nil {
		if try := r.run.Advice(err); try != "" {
			text += ". Try: " + r.run.WithRemote(try)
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
	resp.refusal = r.explain(cause)
	if status == http.StatusUnauthorized {
		resp.header.Set("WWW-Authenticate", `Basic realm="seglog", charset="UTF-8"`)
	}
	return resp
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, website.ErrLogin):
		return http.StatusUnauthorized
	case errors.Is(err, errDenied), errors.Is(err, website.ErrOrigin), errors.Is(err, errReadOnly), kafka.IsDenied(err):
		return http.StatusForbidden
	case errors.Is(err, errNotServing), errors.Is(err, kafka.ErrUnreachable), errors.Is(err, seglog.ErrRemoteUnavailable), kafka.IsPassing(err):
		return http.StatusServiceUnavailable
	case errors.Is(err, offsetslog.ErrNonEmptyGroup), errors.Is(err, offsetslog.ErrSubscribed), errors.Is(err, errOutdated), errors.Is(err, errRepeated), kafka.IsExisting(err):
		return http.StatusConflict
	case app.Status(err) == app.StatusNotFound, errors.Is(err, offsetslog.ErrGroupNotFound):
		return http.StatusNotFound
	case app.Status(err) == app.StatusUsage, kafka.IsRefusal(err):
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}
