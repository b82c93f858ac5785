package server

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strconv"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/certs"
	"github.com/seglog/seglog/server/access"
)

var (
	// ErrNotLoopback says that a listener needs Options.AllowUnauthenticatedNetwork.
	ErrNotLoopback = errors.New("a listener beyond loopback must ask for passwords or client certificates")
	// ErrUnencrypted says that a listener needs Options.AllowUnencryptedNetwork.
	ErrUnencrypted = errors.New("without TLS, others on the network can read passwords and records")
)

// ListenerOptions are the settings of one listener.
type ListenerOptions struct {
	// Advertise is the host:port that this listener's clients are sent to after their
	// first request. Default: the local address of the client's connection, which is right
	// unless a port mapping or proxy lies between. With TLS it is the name that the client
	// asked for. An empty host or port 0 takes that part from the default.
	Advertise string
	// TLSFiles turns on TLS.
	TLSFiles TLSFiles
	// TLS turns on TLS with your own configuration instead.
	TLS *tls.Config
	// SASL makes clients log in with a password of Security.Users.
	SASL bool
	// Trusted gives every client all rights, whatever Security says. It is for a listener that is not on
	// the network and checks its clients itself, such as a Unix socket that only you may use.
	Trusted bool
}

// TLSFiles are paths of PEM files. New connections use changed files within a second. While
// the files are broken, the last good ones stay in use.
type TLSFiles struct {
	// Cert has the server's certificate, followed by its chain.
	Cert string
	// Key has the private key, without a password. Default: Cert.
	Key string
	// ClientCA makes clients show a certificate from one of the authorities in this file.
	// Without SASL, the subject of that certificate is the user.
	ClientCA string
	// ClientOptional also admits clients without a certificate.
	ClientOptional bool
}

// Protocol returns what clients must set as security.protocol.
func (o ListenerOptions) Protocol() string {
	protocol := "PLAINTEXT"
	if o.TLS != nil || o.TLSFiles != (TLSFiles{}) {
		protocol = "SSL"
	}
	if o.SASL {
		return "SASL_" + protocol
	}
	return protocol
}

// Check reports whether a server would serve a listener on addr with these options.
func (o ListenerOptions) Check(addr net.Addr, server Options) error {
	server.Logger = slog.New(slog.DiscardHandler)
	_, err := o.endpoint(addr, server)
	return err
}

// endpoint is a listener's options, ready for use.
type endpoint struct {
	ListenerOptions
	advertised   address
	certificates *certs.Loader  // nil without TLSFiles
	client       *access.Client // set only by Dial
}

func (o ListenerOptions) endpoint(addr net.Addr, server Options) (e *endpoint, err error) {
	advertised, ok := parseAddress(o.Advertise)
	var certificates *certs.Loader
	switch files := o.TLSFiles != (TLSFiles{}); {
	case o.Advertise != "" && (!ok || net.ParseIP(advertised.host).IsUnspecified()):
		return nil, &seglog.OptionError{Field: "Advertise", Value: strconv.Quote(o.Advertise), Want: "a host:port that clients can connect to"}
	case o.Trusted && (o.SASL || addr.Network() != "unix"):
		return nil, errors.New("a trusted listener must be a Unix socket without SASL")
	case o.SASL && server.Security.Users == nil:
		return nil, errors.New("SASL needs users (--users or Security.Users)")
	case files && o.TLS != nil:
		return nil, errors.New("a listener takes TLS or TLSFiles, not both")
	case files:
		if certificates, err = certs.Load(certs.Files(o.TLSFiles), server.Logger); err != nil {
			return nil, err
		}
		o.TLS = certificates.Config()
	}
	switch tcp, ok := addr.(*net.TCPAddr); {
	case !ok || tcp.IP.IsLoopback() || server.AllowUnauthenticatedNetwork:
	case !o.SASL && (o.TLS == nil || o.TLS.ClientAuth != tls.RequireAndVerifyClientCert):
		return nil, ErrNotLoopback
	case o.TLS == nil && !server.AllowUnencryptedNetwork:
		return nil, ErrUnencrypted
	}
	return &endpoint{ListenerOptions: o, advertised: advertised, certificates: certificates}, nil
}
