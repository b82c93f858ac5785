// Package console is the web console: the command "logtool console", and what "logtool serve --console"
// runs. Each page is rendered on the server from a template of package views, and nothing runs between requests.
//
// The console has no storage rules of its own. It reads through the library and the code of the other
// commands. It changes data only through Kafka's protocol, as the user who is logged in.
package console

import (
	"context"
	"net/http"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/views"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/server"
)

// Options are the settings of a Console.
type Options struct {
	// Address is the HOST:PORT to listen on.
	Address string
	// Path is what a read-only console shows. It is empty for the console of a server.
	Path string
	// Changes lets the console of a Path make changes through the server or program that holds it.
	Changes bool
	// Server has the users, the logger, and the permissions for listeners beyond loopback.
	Server server.Options
	// Listener has the TLS files. Without SASL, the subject of a client's certificate is the user.
	Listener server.ListenerOptions
	// Standby describes the server while it is a standby. It may be nil.
	Standby *monitor.Standby
	// Follows says that the server may be a standby, whose users file changes while no server reloads it.
	Follows bool
	Flags
}

// Live is the server whose directory a Console shows and changes.
type Live struct {
	Dir     *seglog.Dir
	Server  *server.Server
	Subject *monitor.Subject
}

// maxRequests is how many requests are worked on at once. It bounds the memory of searches.
const maxRequests = 4

// Console serves the pages. A nil Console does nothing.
type Console struct {
	*website.Site

	opts    Options
	app     *app.App
	schemas *decoding.Schemas
	turns   chan struct{} // has an element for each request that is worked on
	counts  browse.Counts
	checks  browse.Checks
	forms   submissions

	mu      sync.Mutex
	live    *Live           // nil for a Path, and while the server starts or stops
	serving context.Context // ends when the server stops
	stop    context.CancelFunc
	using   sync.WaitGroup // the requests that use live
	idle    *session       // may be nil
}

// Start checks the options, and serves until Close.
func Start(a *app.App, opts Options) (*Console, error) {
	schemas, err := opts.schemas.Open(a)
	if err != nil {
		return nil, err
	}
	site, err := website.Listen(website.Options{
		Address: opts.Address, Hosts: opts.Hosts, BasePath: opts.BasePath, FlagPrefix: opts.prefix,
		Server: opts.Server, Listener: opts.Listener, ReloadsUsers: opts.Path != "" || opts.Follows,
	})
	if err != nil {
		return nil, err
	}
	c := &Console{Site: site, opts: opts, app: a, schemas: schemas, turns: make(chan struct{}, maxRequests)}
	site.Serve(c.routes())
	return c, nil
}

// Serving lets the console use a server, until Stopping.
func (c *Console) Serving(live Live) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live = &live
	c.serving, c.stop = context.WithCancel(context.Background())
}

// Stopping cancels the requests that use the server, and waits for them.
func (c *Console) Stopping() {
	if c == nil {
		return
	}
	c.mu.Lock()
	if c.live != nil {
		c.live = nil
		c.stop()
	}
	c.mu.Unlock()
	c.using.Wait()
}

// Close closes the listener and its connections.
func (c *Console) Close() {
	if c != nil {
		c.Site.Close()
		c.Stopping()
		c.keep(nil)
	}
}

// routes has all pages. Only POST changes anything.
func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range map[string]handler{
		"GET /{$}":                                   (*request).firstPage,
		"GET /topics":                                (*request).topicsPage,
		"GET /new-topic":                             (*request).newTopicPage,
		"POST /new-topic":                            (*request).createTopic,
		"GET /topics/{topic}":                        (*request).recordsPage,
		"GET /topics/{topic}/partitions":             (*request).partitionsPage,
		"GET /topics/{topic}/settings":               (*request).settingsPage,
		"POST /topics/{topic}/delete":                (*request).deleteTopic,
		"GET /topics/{topic}/empty":                  (*request).emptyPage,
		"POST /topics/{topic}/empty":                 (*request).emptyTopic,
		"GET /topics/{topic}/send":                   (*request).sendPage,
		"POST /topics/{topic}/send":                  (*request).send,
		"GET /topics/{topic}/{partition}/{offset}":   (*request).recordPage,
		"GET /download/{topic}/{partition}/{offset}": (*request).download,
		"GET /groups":                                (*request).groupsPage,
		"GET /groups/{group}":                        (*request).groupPage,
		"POST /groups/{group}/reset":                 (*request).resetGroup,
		"POST /groups/{group}/delete-offsets":        (*request).deleteOffsets,
		"GET /storage":                               (*request).storagePage,
		"GET /storage/{topic}/{partition}":           (*request).partitionPage,
		"GET /storage/{topic}/{partition}/{base}":    (*request).segmentPage,
		"GET /health":                                (*request).healthPage,
		"GET /backup":                                (*request).backupPage,
		"GET /":                                      func(*request) (*response, error) { return nil, app.NotFoundf("there is no such page") },
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { c.serve(w, r, h) })
	}
	mux.HandleFunc("GET /static/{file}", views.ServeStatic)
	return mux
}
