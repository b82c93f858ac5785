// Package website is the HTTP server of the console: its listener, its logins, its defences against other sites,
// and the parameters of its URLs. It reads no log.
package website

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/broker/certs"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/server"
)

// TransferTimeout is the time that a browser has to send a request, and to read a response.
const TransferTimeout = time.Minute

// Options are the settings of a Site.
type Options struct {
	// Address is the HOST:PORT to listen on.
	Address string
	// Hosts are the names that a browser may use, besides localhost and IP addresses.
	Hosts []string
	// BasePath is the path under which a proxy serves the console.
	BasePath string
	// Server has the users, the logger, and the permissions for listeners beyond loopback.
	Server server.Options
	// ReloadsUsers makes each request look for changes of the users file. A server does that itself.
	ReloadsUsers bool
	// Listener has the TLS files. Without SASL, the subject of a client's certificate is the user.
	Listener server.ListenerOptions
	// FlagPrefix precedes the names of flags in errors.
	FlagPrefix string
}

// Site is a listener with its guards.
type Site struct {
	Options
	// URL is the address of the first page.
	URL string

	socket net.Listener
	http   http.Server
	secret string // see Token
}

// Listen checks the options, and binds the address. The caller calls Serve.
func Listen(opts Options) (*Site, error) {
	tcp, err := net.ResolveTCPAddr("tcp", opts.Address)
	if err != nil {
		return nil, app.UsageErrorf("the console cannot listen on %q, want HOST:PORT: %v", opts.Address, err)
	}
	if err := opts.Listener.Check(tcp, opts.Server); err != nil {
		return nil, refuseListener(tcp, err)
	}
	s := &Site{Options: opts, secret: rand.Text()}
	s.BasePath, err = opts.cleanBasePath()
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(opts.Address); host != "" {
		s.Hosts = append(slices.Clip(s.Hosts), host)
	}
	s.socket, err = s.listen(tcp)
	return s, err
}

// Serve answers requests in the background, until Close.
func (s *Site) Serve(pages http.Handler) {
	s.http = http.Server{
		Handler: s.guard(s.stripBasePath(pages)), ErrorLog: slog.NewLogLogger(s.Server.Logger.Handler(), slog.LevelDebug), ConnState: monitor.LimitConnections(),
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: TransferTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
	}
	go func() {
		if err := s.http.Serve(s.socket); !errors.Is(err, http.ErrServerClosed) {
			s.Server.Logger.Error("the console has stopped", "cause", err)
		}
	}()
}

// Close closes the listener and its connections.
func (s *Site) Close() { s.http.Close() }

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

// listen binds the address, and sets s.URL.
func (s *Site) listen(tcp *net.TCPAddr) (net.Listener, error) {
	socket, err := net.ListenTCP("tcp", tcp)
	if err != nil {
		return nil, app.Hint(err, "another address for the console; port 0 takes a free one")
	}
	shown := *socket.Addr().(*net.TCPAddr)
	if shown.IP.IsUnspecified() {
		shown.IP = net.IPv4(127, 0, 0, 1)
	}
	if s.Listener.TLSFiles == (server.TLSFiles{}) {
		s.URL = fmt.Sprintf("http://%s%s/", &shown, s.BasePath)
		return socket, nil
	}
	certificates, err := certs.Load(certs.Files(s.Listener.TLSFiles), s.Server.Logger)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	s.URL = fmt.Sprintf("https://%s%s/", &shown, s.BasePath)
	return tls.NewListener(socket, certificates.Config()), nil
}
