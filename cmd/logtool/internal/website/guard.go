package website

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/broker/x500"
	"github.com/seglog/seglog/server/access"
)

// This file decides who may use the console. Any page in the user's browser can send requests to a
// loopback port, so the checks apply there too.

// guard refuses requests for other hosts, and keeps the browser from running or framing anything else.
func (s *Site) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")
		if !s.knowsHost(r.Host) {
			http.Error(w, fmt.Sprintf("the console does not answer to the name %.300q; allow it with --%shost", r.Host, s.FlagPrefix), http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// knowsHost prevents DNS rebinding, in which another site makes its own name resolve to this machine.
func (s *Site) knowsHost(header string) bool {
	host := hostOf(header)
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
		return true
	}
	return host != "" && slices.ContainsFunc(s.Hosts, func(allowed string) bool { return hostOf(allowed) == host })
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.Trim(strings.TrimSpace(address), "[]."))
}

// loginDelay slows down the guessing of passwords, as the server does.
const loginDelay = 100 * time.Millisecond

// ErrLogin asks the browser for a login.
var ErrLogin = errors.New("log in with the name and password of a user of this server")

// Identify returns the user of a request. The browser sends the password with each request, so a changed
// password or ACL applies at once.
func (s *Site) Identify(r *http.Request) (access.Client, error) {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	client, security := access.Client{User: access.Anonymous, Host: peer.Addr().Unmap()}, s.Server.Security
	if security.Users == nil {
		return client, nil
	}
	if s.ReloadsUsers {
		if _, err := security.Users.Reload(); err != nil {
			s.Server.Logger.Error("keeping the old users and rights", "cause", err)
		}
	}
	if !s.Listener.SASL && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		certificate := r.TLS.VerifiedChains[0][0]
		client.User, client.Alias = x500.Names(certificate.RawSubject)
		if client.User == "" || time.Now().After(certificate.NotAfter) {
			return client, ErrLogin
		}
		return client, nil
	}
	user, password, given := r.BasicAuth()
	if !given {
		return client, ErrLogin
	}
	if err := security.CheckPassword(user, password); err != nil {
		s.Server.Logger.Info("refused a login to the console", "peer", r.RemoteAddr, "reason", err)
		_ = waiting.Sleep(r.Context(), loginDelay)
		return client, ErrLogin
	}
	client.User = user
	return client, nil
}
