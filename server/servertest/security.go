package servertest

import (
	"errors"
	"fmt"
	"net"

	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// WithUser adds a user who may do only what ACLs allow, such as those of access.Allow. Every
// client must then log in, with PLAIN or SCRAM.
func WithUser(name, password string, acls ...access.ACL) Option {
	return withUser(name, password, func(p *access.Policy) { p.Grant(acls...) })
}

// WithAdmin is like WithUser, for a user who may do everything.
func WithAdmin(name, password string) Option {
	return withUser(name, password, func(p *access.Policy) { p.SetAdmin(name, true) })
}

func withUser(name, password string, grant func(*access.Policy)) Option {
	return func(c *config) {
		c.users = append(c.users, func(p *access.Policy) error {
			grant(p)
			return p.SetPassword(name, password)
		})
	}
}

// WithListener sets the options of the broker's listener, such as TLS. WithUser and WithAdmin
// turn on SASL in any case.
func WithListener(opts server.ListenerOptions) Option {
	return func(c *config) { c.listener = opts }
}

// secure adds the users, and checks the listener's options.
func (c *config) secure(address net.Addr) error {
	security := &c.server.Security
	switch {
	case len(c.users) > 0 && security.Users != nil:
		return errors.New("WithUser and WithAdmin cannot be combined with Security.Users: add the users to that store, and set SASL in WithListener")
	case len(c.users) > 0:
		security.Users, c.listener.SASL = access.InMemory(), true
	case c.listener.SASL && security.Users == nil:
		return errors.New("SASL needs users: add WithUser or WithAdmin")
	}
	for _, add := range c.users {
		if err := security.Users.Update(add); err != nil {
			return fmt.Errorf("WithUser or WithAdmin: %w", err)
		}
	}
	if err := c.listener.Check(address, c.server); err != nil {
		return fmt.Errorf("WithListener: %w", err)
	}
	return nil
}
