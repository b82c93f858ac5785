package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/server/access"
)

const (
	// maxFormBytes is enough for a value of 4 MiB in any encoding.
	maxFormBytes = 16 << 20
	// sessionAge is how long a connection to a broker, or the listing of a store, is used again.
	sessionAge = 30 * time.Second
	// brokerPatience is how long a page waits for a broker that may be down, unless --timeout is set.
	brokerPatience = 2 * time.Second
)

type handler func(*request) (*response, error)

// response is complete before its first byte is sent, so a slow browser keeps no log open.
type response struct {
	status int
	header http.Header
	body   []byte

	export  *browse.Export // set if body is one step of it
	refusal string         // the text of an error page, or why a form was refused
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
	live   *Live           // nil in the console of a Path
	holder *control.Client // of the server or program that holds the Path, or nil
	broker string          // the URL through which changes go; "" in a read-only console

	counting  browse.Counting
	exporting *browse.Export // nil in its first step
	dirs      []*logdir.Dir  // that the path names; set with all

	all           []*browse.Topic // nil until topics is called
	hasGroups     bool            // a log directory has __consumer_offsets; set with all
	lacksGroups   bool            // groupNames has returned an incomplete list
	groupsDamaged bool            // reading groups has failed because of damage
	offsets       *offsets.Dir
	opened        map[string]bool // the paths of the partitions whose damage the page shows
	closers       []func()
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
	s.run.Patience = brokerPatience
	if kafka.IsURL(path) || !preflight.IsURL(s.run, path) {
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
	if website.IsEmbedded(in) {
		http.Error(w, "the pages of the console cannot be part of another page", http.StatusForbidden)
		return
	}
	in.Body = http.MaxBytesReader(w, in.Body, maxFormBytes)
	r := &request{Console: c, ctx: in.Context(), http: in, query: in.URL.Query()}
	resp := r.answer(h)
	for name, values := range resp.header {
		w.Header()[name] = values
	}
	if to := resp.header.Get("Location"); to != "" {
		w.Header().Set("Location", c.BasePath+to)
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(website.TransferTimeout))
	w.WriteHeader(resp.status)
	_, _ = w.Write(resp.body) // the browser has gone
	c.finishExport(w, in, h, resp.export)
}

func (r *request) answer(h handler) *response {
	var err error
	r.client, err = r.Identify(r.http)
	if err != nil {
		return r.errorPage(err)
	}
	if err := r.http.ParseForm(); err != nil {
		return r.errorPage(app.UsageErrorf("cannot read the form, which may have up to %s: %v", app.SizeText(maxFormBytes), err))
	}
	if err := r.CheckOrigin(r.http, r.client.User); err != nil {
		return r.errorPage(err)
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
	if r.http.Method == http.MethodPost { // a second click ends the first request, whose outcome must be known
		r.ctx = context.WithoutCancel(r.ctx)
	}
	if r.opts.Path == "" {
		err = r.useServer()
	} else {
		err = r.usePath()
	}
	if err != nil {
		return r.errorPage(err)
	}
	r.counting = browse.Counting{App: r.run, Cache: &r.counts, Began: time.Now()}
	r.opened = map[string]bool{}
	if r.http.PostForm.Get("once") != "" {
		return r.once(func() *response { return r.handle(h) })
	}
	return r.handle(h)
}

func (r *request) handle(h handler) *response {
	resp, err := h(r)
	if err != nil {
		if statusOf(err) >= http.StatusInternalServerError {
			r.made = time.Time{} // a client that has lost its broker stays failed
		}
		return r.errorPage(err)
	}
	return resp
}

var errNotServing = errors.New("the server is not serving")

// useServer lets the commands reach the server with the rights of the user.
func (r *request) useServer() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live = r.Console.live
	if role, problem := r.opts.Standby.Describe(); r.live == nil && role != "" {
		if !r.may(describe, onCluster, access.Cluster) {
			problem = nil
		}
		return errors.Join(fmt.Errorf("%w: it is a %s", errNotServing, role), problem)
	} else if r.live == nil {
		return fmt.Errorf("%w: it is starting or stopping, or may have been replaced", errNotServing)
	}
	r.using.Add(1)
	ctx, cancel := context.WithCancel(r.ctx)
	unlink := context.AfterFunc(r.serving, cancel)
	s := &session{}
	s.run = r.app.Fork(ctx, &s.notes)
	s.run.Remote = r.live.Dir.Hooks().RemoteOptions().Store
	s.path = brokerclient.Through(s.run, "server.invalid", func(context.Context, string) (net.Conn, error) { return r.live.Server.Dial(r.client), nil })
	r.ctx, r.session, r.broker = ctx, s, s.path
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
		s.run.ForgetWarnings()
		if (s.view != nil || kafka.IsURL(s.path)) && time.Since(s.made) < sessionAge {
			r.keep(s)
		} else {
			s.run.Close()
		}
	})
	for _, text := range r.app.ArgumentWarnings {
		r.notef("%s", text)
	}
	r.holder, _ = control.Find(r.opts.Path) // another user can still read
	if r.holder != nil && r.opts.Changes {
		r.broker = brokerclient.Through(s.run, "server.invalid", r.holder.DialKafka)
	}
	return r.surveyBrokers()
}

// surveyBrokers notes the brokers that are down, so that the rest of the request does not wait for them.
func (r *request) surveyBrokers() error {
	if !kafka.IsURL(r.path) {
		return nil
	}
	c, _, err := brokerclient.Connect(r.run, r.path)
	if err != nil {
		return err
	}
	down, err := c.Survey(r.ctx)
	for _, cause := range down {
		r.notef("This page may be incomplete: %v", cause)
	}
	if err != nil {
		r.made = time.Time{} // the next request connects again
	}
	return err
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

var errReadOnly = errors.New("this console is read-only; logtool serve --console can make changes, and so can --allow-changes while a server or program holds the directory")

// connect returns the client through which a request makes changes.
func (r *request) connect() (*kafka.Client, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	return brokerclient.ConnectWhole(r.run, r.broker)
}

// logChange records who has changed what.
func (r *request) logChange(change string, args ...any) {
	r.Server.Logger.Info("a change in the console", append([]any{"change", change, "user", r.client.User, "peer", r.http.RemoteAddr}, args...)...)
}

// notef adds a warning to the top of the page.
func (r *request) notef(format string, args ...any) { fmt.Fprintf(&r.notes, format+"\n", args...) }

func (r *request) link(pairs ...string) string { return website.Link(r.http, pairs...) }
