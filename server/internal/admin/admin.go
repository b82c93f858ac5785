// Package admin answers the requests of kafka-acls and kafka-configs about users.
package admin

import (
	"errors"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
)

const (
	unsupportedMechanism   int16 = 33
	unsupportedVersion     int16 = 35
	invalidRequest         int16 = 42
	securityDisabled       int16 = 54
	resourceNotFound       int16 = 91
	duplicateResource      int16 = 92
	unacceptableCredential int16 = 93

	// maxChanges bounds the time for which one request locks the users file.
	maxChanges = 10_000
)

var errNoUsers = auth.Refuse(securityDisabled, "this server has no users, ACLs or quotas: start it with --users")

// Call is one request.
type Call struct {
	// Users is nil if the server has none.
	Users *access.Store
	// Denied is set if the client lacks the right.
	Denied error
	// Explain gives the code and message of an error.
	Explain func(error) (int16, *string)
	// Changed logs a change.
	Changed func(message string, args ...any)
}

// policy is empty for a client that lacks the right.
func (c Call) policy() *access.Policy {
	if c.Users == nil || c.Denied != nil {
		return new(access.Policy)
	}
	return c.Users.Policy()
}

// update applies n changes with one write, and returns the error of each. A change that
// fails must leave the policy as it was.
func (c Call) update(n int, change func(p *access.Policy, i int) error) []error {
	errs := make([]error, n)
	var all error
	switch {
	case c.Denied != nil:
		all = c.Denied
	case c.Users == nil:
		all = errNoUsers
	case n > maxChanges:
		all = auth.Refuse(invalidRequest, "%d changes in one request, want at most %d", n, maxChanges)
	default:
		all = c.Users.Update(func(p *access.Policy) error {
			for i := range errs {
				errs[i] = change(p, i)
			}
			return nil
		})
	}
	for i := range errs {
		if all != nil {
			errs[i] = all
		}
		if errors.Is(errs[i], access.ErrInvalid) {
			errs[i] = auth.Refuse(invalidRequest, "%v", errs[i])
		}
	}
	return errs
}
