package server

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/broker/certs"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/admin"
)

// Security says who may do what. ListenerOptions turn on TLS and SASL.
type Security struct {
	// Users has the passwords, ACLs and quotas. With it, the server denies whatever no ACL
	// allows, on every listener. Default: every client may do everything.
	Users *access.Store
	// Mechanisms is sasl.enabled.mechanisms. Default: all three.
	Mechanisms []access.Mechanism
	// Reauthenticate is connections.max.reauth.ms: how long a SASL login lasts. Default:
	// as long as its connection.
	Reauthenticate time.Duration
	// SuperUsers is super.users, without "User:". They are admins beside those in Users.
	SuperUsers []string
	// AllowIfNoACL is allow.everyone.if.no.acl.found.
	AllowIfNoACL bool
}

func (s *Security) fillDefaults() error {
	if len(s.Mechanisms) == 0 {
		s.Mechanisms = []access.Mechanism{access.ScramSHA512, access.ScramSHA256, access.Plain}
	}
	for _, m := range s.Mechanisms {
		if m != access.Plain && m.Hash() == nil {
			return &seglog.OptionError{Field: "sasl.enabled.mechanisms", Value: string(m), Want: "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"}
		}
	}
	return inRange("Reauthenticate", s.Reauthenticate, 0, math.MaxInt64)
}

const (
	// maxLoginBytes is the largest request before a login.
	maxLoginBytes = 16 << 10
	// failureDelay slows down the guessing of passwords.
	failureDelay = 100 * time.Millisecond
)

// followUsers takes in changes of the users file until Shutdown.
func (s *Server) followUsers() {
	problem := ""
	for ; s.running.Err() == nil; _ = waiting.Sleep(s.running, time.Second) {
		problem = fmt.Sprint(s.reloadUsers(problem))
		s.usage.produced.Sweep()
		s.usage.fetched.Sweep()
	}
}

// reloadUsers logs its error, unless that has the text `known`.
func (s *Server) reloadUsers(known string) error {
	changed, err := s.opts.Security.Users.Reload()
	outdated := condition.Condition{Cause: condition.Logged, Subject: "users", Level: slog.LevelError, Repeats: true}
	if err == nil {
		outdated.Clear(s.log)
	}
	if err != nil && err.Error() != known {
		outdated.Raise(s.log, "keeping the old users and rights", "cause", err)
	} else if changed {
		s.log.Info("reloaded the users file")
	}
	return err
}

// Reload reads the users file and the TLSFiles of all listeners now. Without it, the server notices a
// change within a second. If a file is bad, its last good content stays in use, and Reload logs and
// returns the error.
func (s *Server) Reload() (err error) {
	if s.opts.Security.Users != nil {
		err = s.reloadUsers("")
	}
	s.mu.Lock()
	loaders := slices.Collect(maps.Keys(s.certificates))
	s.mu.Unlock()
	for _, l := range loaders {
		err = errors.Join(err, l.Reload())
	}
	return err
}

// trackCertificates includes l, which may be nil, in Reload until the result is called.
func (s *Server) trackCertificates(l *certs.Loader) (forget func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l != nil {
		s.certificates[l] = struct{}{}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.certificates, l)
	}
}

// handshake does nothing on a connection without TLS.
func (c *conn) handshake() error {
	secure, ok := c.socket.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithDeadline(c.ctx, c.loginBy)
	defer cancel()
	switch err := secure.HandshakeContext(ctx); {
	case err == io.EOF: // a check whether the port is open
		return err
	case errors.As(err, new(tls.RecordHeaderError)):
		return errors.New("the client does not speak TLS, and this listener wants it")
	case errors.Is(err, context.DeadlineExceeded):
		return errSlowLogin
	case err != nil:
		c.refused = true
		return fmt.Errorf("TLS handshake: %v", err)
	}
	state := secure.ConnectionState()
	if name := state.ServerName; c.endpoint.advertised.host == "" && name != "" && len(name) <= 255 {
		c.advertised.host = name // the certificate may not cover the IP address
	}
	if chains := state.VerifiedChains; len(chains) > 0 {
		return c.may.Certified(chains[0][0])
	}
	return nil
}

var errSlowLogin = errors.New("the client did not log in within seglog.login.timeout.ms")

// hangUp lets the client see why the connection ends. Closing a socket with unread bytes
// resets it, and the reset can overtake a TLS alert.
func (c *conn) hangUp() {
	if half, ok := c.raw.(interface{ CloseWrite() error }); ok && c.refused {
		half.CloseWrite()
		c.raw.SetReadDeadline(time.Now().Add(time.Second))
		io.CopyN(io.Discard, c.raw, maxLoginBytes)
	}
	if c.ctx.Err() == nil {
		defer context.AfterFunc(c.ctx, c.abort)() // TLS writes a last record
		c.socket.Close()
	}
}

func (c *conn) saslHandshake(req *kmsg.SASLHandshakeRequest, resp *kmsg.SASLHandshakeResponse) {
	if !c.may.Pending() {
		c.loginBy = time.Now().Add(c.opts.Limits.LoginTimeout)
	}
	offered, err := c.may.Handshake(req.Mechanism)
	resp.ErrorCode, resp.SupportedMechanisms = c.code(err), offered
	c.bareLogin = req.Version == 0
}

func (c *conn) saslAuthenticate(req *kmsg.SASLAuthenticateRequest, resp *kmsg.SASLAuthenticateResponse) {
	reply, err := c.loginStep(req.SASLAuthBytes)
	resp.SASLAuthBytes = reply
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err == nil && !c.may.Pending() {
		resp.SessionLifetimeMillis = c.opts.Security.Reauthenticate.Milliseconds()
	}
}

func (c *conn) loginStep(message []byte) ([]byte, error) {
	reply, err := c.may.Step(message)
	if c.may.Ended() != nil {
		c.refused = true
		_ = waiting.Sleep(c.ctx, failureDelay)
	} else if err == nil && !c.may.Pending() {
		c.log.Debug("logged in", "user", c.may.User(), "peer", c.socket.RemoteAddr().String(), "client", c.clientID)
	}
	return reply, err
}

// bareLoginStep follows SaslHandshake version 0. Its messages have only a size before them,
// and no place for an error.
func (c *conn) bareLoginStep() error {
	var size uint32
	if err := binary.Read(c.in, binary.BigEndian, &size); err != nil {
		return err
	}
	if size > maxLoginBytes {
		return fmt.Errorf("a SASL message claims %d bytes, want at most %d", size, maxLoginBytes)
	}
	message := make([]byte, size)
	if _, err := io.ReadFull(c.in, message); err != nil {
		return err
	}
	reply, err := c.loginStep(message)
	if err != nil {
		return c.may.Ended()
	}
	if err := c.beginWrite(header{}); err != nil {
		return err
	}
	_, err = c.socket.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
	return err
}

// denied hears of every missing right.
func (c *conn) denied(reason error) {
	if ended := c.may.Ended(); ended == nil {
		c.warn(&c.usage.denials, "denied a request", "kind", c.header.key.Name(), "peer", c.socket.RemoteAddr().String(), "client", c.clientName(), "reason", reason)
	} else if c.ctx.Err() == nil { // a client gives up on a denial, but logs in again after a close
		c.logClosing(ended)
		c.abort()
	}
}

// administer makes a request of a method of admin.Call.
func administer[Req kmsg.Request, Resp kmsg.Response](minVersion, maxVersion int16, fill func(admin.Call, Req, Resp)) *request {
	return answer(minVersion, maxVersion, func(c *conn, req Req, resp Resp) {
		fill(admin.Call{Users: c.opts.Security.Users, Denied: c.may.Cluster(), Explain: c.explain, Changed: c.log.With("user", c.may.User()).Info}, req, resp)
	})
}
