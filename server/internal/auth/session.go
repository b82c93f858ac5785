// Package auth finds out who a connection's user is, and what each request may touch.
package auth

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/x500"
	"github.com/seglog/seglog/server/access"
)

// Error is a refusal with Kafka's code.
type Error struct {
	Code    int16
	Message string
}

func (e *Error) Error() string { return e.Message }

// Refuse returns an *Error.
func Refuse(code int16, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// Config is server.Security.
type Config struct {
	Users          *access.Store
	Mechanisms     []access.Mechanism
	Reauthenticate time.Duration
	SuperUsers     []string
	AllowIfNoACL   bool
}

// Session belongs to the goroutine of one connection.
type Session struct {
	config *Config
	client access.Client
	denied func(error)

	sasl      bool // the listener wants it
	mechanism access.Mechanism
	exchange  exchange // while a login runs
	login     login    // the last one that succeeded
	loginEnd  time.Time
	certEnd   time.Time
	ended     error

	policy *access.Policy
	admin  bool // by policy
	rule   rule // of the present request
}

// NewSession starts as the anonymous user. It tells denied of each missing right.
func NewSession(config *Config, host netip.Addr, sasl bool, denied func(error)) *Session {
	return &Session{config: config, client: access.Client{User: access.Anonymous, Host: host}, sasl: sasl, denied: denied}
}

// User returns the name that ACLs and quotas apply to.
func (s *Session) User() string { return s.client.User }

// Pending reports whether the client must finish a login before anything else.
func (s *Session) Pending() bool { return s.sasl && (s.login.user == "" || s.exchange != nil) }

// Certified takes the user from a verified certificate. A SASL login replaces that user.
func (s *Session) Certified(cert *x509.Certificate) error {
	name, alias := x500.Names(cert.RawSubject)
	if name == "" && !s.sasl {
		return errors.New("the client's certificate has no subject to name its user")
	}
	s.certEnd = cert.NotAfter
	s.become(name)
	s.client.Alias = alias
	return nil
}

// ActAs gives the session the rights of a client that the program has identified itself.
func (s *Session) ActAs(client access.Client) {
	s.client, s.policy = client, nil
	s.client.Host = client.Host.Unmap()
}

func (s *Session) become(user string) { s.client.User, s.client.Alias, s.policy = user, "", nil }

// Quota returns the user's rates.
func (s *Session) Quota() access.Quota {
	if s.config.Users == nil {
		return access.Quota{}
	}
	return s.config.Users.Policy().QuotaOfClient(s.client)
}

// Begin admits a request of a kind that is served, and selects its rule.
// An error must close the connection.
func (s *Session) Begin(key kmsg.Key) error {
	s.rule = rules[key]
	switch {
	case s.ended != nil:
		return s.ended
	case s.rule == rule{} && s.config.Users != nil:
		return fmt.Errorf("no rule says who may send %s", key.Name())
	case passed(s.certEnd):
		return errors.New("the client's certificate has expired")
	case key == kmsg.SASLHandshake, key == kmsg.SASLAuthenticate && s.Pending(), key == kmsg.ApiVersions && s.Pending():
		return nil
	case s.Pending():
		return fmt.Errorf("the client sent %s without a login, and this listener wants SASL", key.Name())
	case passed(s.loginEnd):
		return errors.New("the client did not log in again within connections.max.reauth.ms")
	}
	s.refresh()
	return s.ended
}

func passed(t time.Time) bool { return !t.IsZero() && time.Now().After(t) }

// Ended returns why the connection must close, or nil.
func (s *Session) Ended() error { return s.ended }

// refresh takes in a changed policy.
func (s *Session) refresh() {
	if s.config.Users == nil || s.config.Users.Policy() == s.policy {
		return
	}
	s.policy = s.config.Users.Policy()
	user := s.policy.Users[s.User()]
	s.admin = user.Admin || s.policy.Users[s.client.Alias].Admin || slices.ContainsFunc(s.config.SuperUsers, s.client.Is)
	if s.login.user != "" && !bytes.Equal(user.Credentials[s.login.stored].StoredKey, s.login.credential.StoredKey) {
		s.ended = errors.New("the user's password was changed or removed")
	}
}
