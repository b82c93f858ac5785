package auth

import (
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/server/access"
)

const (
	unsupportedMechanism int16 = 33
	illegalSASLState     int16 = 34
	authenticationFailed int16 = 58
)

var errNoSASL = Refuse(illegalSASLState, "this listener does not use SASL")

// Handshake starts a login, or a repeated one (KIP-368). It returns the mechanisms on offer.
func (s *Session) Handshake(mechanism string) (offered []string, err error) {
	if !s.sasl {
		return nil, errNoSASL
	}
	for _, m := range s.config.Mechanisms {
		offered = append(offered, string(m))
	}
	switch m := access.Mechanism(mechanism); {
	case s.exchange != nil:
		s.ended = Refuse(illegalSASLState, "a SASL handshake in the middle of a login")
	case !slices.Contains(offered, mechanism):
		s.ended = Refuse(unsupportedMechanism, "the client wants the SASL mechanism %.40q, and the server has %v", m, offered)
	case s.mechanism != "" && m != s.mechanism:
		s.ended = Refuse(illegalSASLState, "the client changed its SASL mechanism from %s to %s", s.mechanism, m)
	case m == access.Plain:
		s.mechanism, s.exchange = m, plain(s.config.Users)
	default:
		s.mechanism, s.exchange = m, scramExchange(s.config.Users, m)
	}
	return offered, s.ended
}

// Step answers one message of a login. The error is for the client, and does not tell a
// wrong name from a wrong password. Ended has the cause.
func (s *Session) Step(message []byte) ([]byte, error) {
	if !s.sasl {
		return nil, errNoSASL
	}
	if s.exchange == nil {
		s.ended = Refuse(illegalSASLState, "SaslAuthenticate without a SaslHandshake")
		return nil, s.ended
	}
	reply, proven, err := s.exchange(string(message))
	if proven != nil && s.login.user != "" && proven.user != s.login.user {
		err = fmt.Errorf("the user changed to %q", proven.user)
	}
	if err != nil {
		s.ended = fmt.Errorf("a login with %s failed: %w", s.mechanism, err)
		return nil, Refuse(authenticationFailed, "Authentication failed: Invalid username or password")
	}
	if proven != nil {
		s.login, s.exchange = *proven, nil
		s.become(proven.user)
		if s.config.Reauthenticate > 0 {
			s.loginEnd = time.Now().Add(s.config.Reauthenticate)
		}
	}
	return []byte(reply), nil
}
