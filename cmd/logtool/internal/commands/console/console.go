// Package console is the web console: the command "logtool console", and what "logtool serve --console"
// runs. Each page is rendered on the server from a template in web/, and nothing runs between requests.
//
// The console has no storage rules of its own. It reads through the library and the code of the other
// commands. It changes data only through Kafka's protocol, as the user who is logged in.
package console

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/monitor"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/certs"
	"github.com/seglog/seglog/server"
)

// Options are the settings of a Console.
type Options struct {
	// Address is the HOST:PORT to listen on.
	Address string
	// Path is what a read-only console shows. It is empty for the console of a server.
	Path string
	// Server has the users, the logger, and the permissions for listeners beyond loopback.
	Server server.Options
	// Listener has the TLS files. Without SASL, the subject of a client's certificate is the user.
	Listener server.ListenerOptions
	Flags
}

// Live is the server whose directory a Console shows and changes.
type Live struct {
	Dir       *seglog.Dir
	Server    *server.Server
	Forwarder *forward.Forwarder // may be nil
}

// maxRequests is how many requests are worked on at once. It bounds the memory of searches.
const maxRequests = 4

// Console serves the pages. A nil Console does nothing.
type Console struct {
	// URL is the address of the first page.
	URL string

	opts     Options
	app      *app.App
	http     http.Server
	decoders map[string]schema.Decoder // by topic; "" stands for all others
	turns    chan struct{}             // has an element for each request that is worked on
	counts   browse.Counts
	checks   checks

	mu      sync.Mutex
	live    *Live           // nil for a Path, and while the server starts or stops
	serving context.Context // ends when the server stops
	stop    context.CancelFunc
	using   sync.WaitGroup // the requests that use live
	idle    *session       // may be nil
}

// Start checks the options, and serves until Close.
func Start(a *app.App, opts Options) (*Console, error) {
	tcp, err := net.ResolveTCPAddr("tcp", opts.Address)
	if err != nil {
		return nil, app.UsageErrorf("the console cannot listen on %q, want HOST:PORT: %v", opts.Address, err)
	}
	if err := opts.Listener.Check(tcp, opts.Server); err != nil {
		return nil, refuseListener(tcp, err)
	}
	c := &Console{opts: opts, app: a, turns: make(chan struct{}, maxRequests)}
	c.decoders, err = opts.loadSchemas(a.Context())
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(opts.Address); host != "" {
		c.opts.Hosts = append(c.opts.Hosts, host)
	}
	socket, err := c.listen(tcp)
	if err != nil {
		return nil, err
	}
	c.http = http.Server{
		Handler: c.routes(), ErrorLog: slog.NewLogLogger(opts.Server.Logger.Handler(), slog.LevelDebug), ConnState: monitor.LimitConnections(),
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: transferTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
	}
	go func() {
		if err := c.http.Serve(socket); !errors.Is(err, http.ErrServerClosed) {
			opts.Server.Logger.Error("the console has stopped", "cause", err)
		}
	}()
	return c, nil
}

func refuseListener(tcp *net.TCPAddr, err error) error {
	refused := app.UsageErrorf("the console cannot listen on %s: %v", tcp, err)
	switch {
	case errors.Is(err, server.ErrNotLoopback):
		return app.Hint(refused, fmt.Sprintf("127.0.0.1:%d, or --users with --tls-cert, or --allow-unauthenticated-network if you trust the whole network", tcp.Port))
	case errors.Is(err, server.ErrUnencrypted):
		return app.Hint(refused, "--tls-cert and --tls-key, or --allow-unencrypted-network")
	}
	return refused
}

// listen binds the address, and sets c.URL.
func (c *Console) listen(tcp *net.TCPAddr) (net.Listener, error) {
	socket, err := net.ListenTCP("tcp", tcp)
	if err != nil {
		return nil, app.Hint(err, "another address for the console; port 0 takes a free one")
	}
	shown := *socket.Addr().(*net.TCPAddr)
	if shown.IP.IsUnspecified() {
		shown.IP = net.IPv4(127, 0, 0, 1)
	}
	if c.opts.Listener.TLSFiles == (server.TLSFiles{}) {
		c.URL = fmt.Sprintf("http://%s/", &shown)
		return socket, nil
	}
	certificates, err := certs.Load(certs.Files(c.opts.Listener.TLSFiles), c.opts.Server.Logger)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	c.URL = fmt.Sprintf("https://%s/", &shown)
	return tls.NewListener(socket, certificates.Config()), nil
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
		c.http.Close()
		c.Stopping()
		c.keep(nil)
	}
}

// routes has all pages. Only POST changes anything.
func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range map[string]handler{
		"GET /{$}":                                   func(*request) (*response, error) { return redirect("/topics"), nil },
		"GET /topics":                                (*request).topicsPage,
		"GET /new-topic":                             (*request).newTopicPage,
		"POST /new-topic":                            (*request).createTopic,
		"GET /topics/{topic}":                        (*request).recordsPage,
		"GET /topics/{topic}/partitions":             (*request).partitionsPage,
		"GET /topics/{topic}/settings":               (*request).settingsPage,
		"POST /topics/{topic}/delete":                (*request).deleteTopic,
		"GET /topics/{topic}/send":                   (*request).sendPage,
		"POST /topics/{topic}/send":                  (*request).send,
		"GET /topics/{topic}/{partition}/{offset}":   (*request).recordPage,
		"GET /download/{topic}/{partition}/{offset}": (*request).download,
		"GET /groups":                                (*request).groupsPage,
		"GET /groups/{group}":                        (*request).groupPage,
		"POST /groups/{group}/reset":                 (*request).resetGroup,
		"GET /storage":                               (*request).storagePage,
		"GET /storage/{topic}/{partition}":           (*request).partitionPage,
		"GET /storage/{topic}/{partition}/{base}":    (*request).segmentPage,
		"GET /health":                                (*request).healthPage,
		"GET /backup":                                (*request).backupPage,
		"GET /":                                      func(*request) (*response, error) { return nil, app.NotFoundf("there is no such page") },
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { c.serve(w, r, h) })
	}
	mux.HandleFunc("GET /static/{file}", serveStatic)
	return c.guard(http.NewCrossOriginProtection().Handler(mux))
}
