package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/server/access"
)

const (
	// transferTimeout is the time that a browser has to send a request, and to read a response.
	transferTimeout = time.Minute
	// maxFormBytes is enough for a value of 4 MiB in any encoding.
	maxFormBytes = 16 << 20
	// sessionAge is how long a connection to a broker, or the listing of a store, is used again.
	sessionAge = 30 * time.Second
)

type handler func(*request) (*response, error)

// response is complete before its first byte is sent, so a slow browser keeps no log open.
type response struct {
	status int
	header http.Header
	body   []byte
}

func redirect(to string) *response {
	return &response{status: http.StatusSeeOther, header: http.Header{"Location": {to}}}
}

// request is the state of one request. Only its own goroutine uses it.
type request struct {
	*Console
	*session
	ctx    context.Context
	http   *http.Request
	query  url.Values
	client access.Client
	live   *Live // nil in a read-only console

	counting browse.Counting

	all       []*topic // nil until topics is called
	hasGroups bool     // a log directory has __consumer_offsets; set with all
	offsets   *offsets.Dir
	closers   []func()
}

// session is what the code of the commands works with.
type session struct {
	run   *app.App
	path  string        // the argument for the commands
	view  *storefs.View // nil unless path is in a store
	notes bytes.Buffer  // the warnings of the commands
	made  time.Time
}

func openSession(ctx context.Context, a *app.App, path string) (_ *session, err error) {
	s := &session{path: path, made: time.Now()}
	s.run = a.Fork(ctx, &s.notes)
	if kafka.IsURL(path) || !logdir.IsURL(s.run, path) {
		return s, nil
	}
	s.view, err = s.run.OpenURL(path)
	if err == nil {
		s.path = s.view.Path
		err = s.run.Mount(s.view)
	}
	if err != nil {
		s.run.Close()
		return nil, err
	}
	return s, nil
}

func (c *Console) serve(w http.ResponseWriter, in *http.Request, h handler) {
	in.Body = http.MaxBytesReader(w, in.Body, maxFormBytes)
	r := &request{Console: c, ctx: in.Context(), http: in, query: in.URL.Query()}
	resp := r.answer(h)
	for name, values := range resp.header {
		w.Header()[name] = values
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferTimeout))
	w.WriteHeader(resp.status)
	_, _ = w.Write(resp.body) // the browser has gone
}

func (r *request) answer(h handler) *response {
	var err error
	r.client, err = r.identify(r.http)
	if err != nil {
		return r.errorPage(err)
	}
	if err := r.http.ParseForm(); err != nil {
		return r.errorPage(app.UsageErrorf("cannot read the form, which may have up to %s: %v", app.SizeText(maxFormBytes), err))
	}
	select {
	case r.turns <- struct{}{}:
		defer func() { <-r.turns }()
	case <-r.ctx.Done():
		return r.errorPage(r.ctx.Err())
	}
	defer func() {
		for i := len(r.closers) - 1; i >= 0; i-- {
			r.closers[i]()
		}
	}()
	if r.opts.Path == "" {
		err = r.useServer()
	} else {
		err = r.usePath()
	}
	if err != nil {
		return r.errorPage(err)
	}
	r.counting = browse.Counting{App: r.run, Cache: &r.counts, Began: time.Now()}
	resp, err := h(r)
	if err != nil {
		if statusOf(err) >= http.StatusInternalServerError {
			r.made = time.Time{} // a client that has lost its broker stays failed
		}
		return r.errorPage(err)
	}
	return resp
}

var errNotServing = errors.New("the server is starting or stopping")

// useServer lets the commands reach the server with the rights of the user.
func (r *request) useServer() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live = r.Console.live
	if r.live == nil {
		return errNotServing
	}
	r.using.Add(1)
	ctx, cancel := context.WithCancel(r.ctx)
	unlink := context.AfterFunc(r.serving, cancel)
	s := &session{}
	s.run = r.app.Fork(ctx, &s.notes)
	s.run.Remote = r.live.Dir.RemoteOptions().Store
	s.path = logdir.Through(s.run, "server.invalid", func(context.Context, string) (net.Conn, error) { return r.live.Server.Dial(r.client), nil })
	r.ctx, r.session = ctx, s
	r.closers = append(r.closers, r.using.Done, cancel, func() { unlink() }, s.run.Close)
	return nil
}

// usePath opens the path. A directory is listed again for each request. A connection or a store is
// kept for the next one.
func (r *request) usePath() (err error) {
	r.mu.Lock()
	s := r.idle
	r.idle = nil
	r.mu.Unlock()
	if s == nil {
		s, err = openSession(r.app.Context(), r.app, r.opts.Path)
		if err != nil {
			return err
		}
	}
	r.session = s
	r.closers = append(r.closers, func() {
		logdir.Forget(s.run)
		s.notes.Reset()
		if (s.view != nil || kafka.IsURL(s.path)) && time.Since(s.made) < sessionAge {
			r.keep(s)
		} else {
			s.run.Close()
		}
	})
	return nil
}

// keep replaces the idle session, and closes the new one when it gets too old.
func (c *Console) keep(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle != nil {
		c.idle.run.Close()
	}
	c.idle = s
	if s == nil {
		return
	}
	time.AfterFunc(sessionAge-time.Since(s.made), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.idle == s {
			c.idle = nil
			s.run.Close()
		}
	})
}

var errReadOnly = errors.New("this console is read-only; logtool serve --console can make changes")

// connect returns the client through which a request makes changes.
func (r *request) connect() (*kafka.Client, error) {
	if r.live == nil {
		return nil, errReadOnly
	}
	return logdir.ConnectWhole(r.run, r.path)
}

// logChange records who has changed what.
func (r *request) logChange(change string, args ...any) {
	r.opts.Server.Logger.Info("a change in the console", append([]any{"change", change, "user", r.client.User, "peer", r.http.RemoteAddr}, args...)...)
}

// notef adds a warning to the top of the page.
func (r *request) notef(format string, args ...any) { fmt.Fprintf(&r.notes, format+"\n", args...) }

// number parses a number of a URL or a form. An empty text gives the default.
func number(name, text string, byDefault, most int64) (int64, error) {
	if text == "" {
		return byDefault, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most {
		return 0, app.UsageErrorf("%s is %.40q, want a number from 0 to %d", name, text, most)
	}
	return n, nil
}

// link returns the URL of this page with other values for some parameters. An empty value removes one.
func (r *request) link(pairs ...string) string {
	query := r.http.URL.Query()
	for i := 0; i < len(pairs); i += 2 {
		query.Set(pairs[i], pairs[i+1])
	}
	for name := range query {
		if query.Get(name) == "" {
			query.Del(name)
		}
	}
	return (&url.URL{Path: r.http.URL.Path, RawPath: r.http.URL.RawPath, RawQuery: query.Encode()}).String()
}

// pager is the position in a long list.
type pager struct {
	First, Last, Total int
	Previous, Next     string
}

// paged returns the range of a list of the given length that the parameter `name` selects.
func (r *request) paged(name string, total, size int) (from, to int, p pager) {
	n, _ := strconv.Atoi(cmp.Or(r.query.Get(name), "1"))
	n = max(1, min(n, (total+size-1)/size))
	from, to = (n-1)*size, min(n*size, total)
	p = pager{First: from + 1, Last: to, Total: total}
	if n > 1 {
		p.Previous = r.link(name, strconv.Itoa(n-1))
	}
	if to < total {
		p.Next = r.link(name, strconv.Itoa(n+1))
	}
	return from, to, p
}
