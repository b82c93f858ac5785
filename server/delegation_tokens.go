package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
)

// This file answers as a Kafka without delegation.token.secret.key does: tokens are turned off.

// noTokens returns the code of the refusal, and the timestamp that Kafka sends with it. Kafka first
// requires a client that has logged in.
func (c *conn) noTokens() (code int16, timestamp int64) {
	if c.may.User() == access.Anonymous {
		return c.code(refuse(tokenRequestNotAllowed, "delegation tokens need a login")), -1
	}
	return c.code(refuse(tokenAuthDisabled, "delegation tokens are not supported")), 0
}

func (c *conn) createDelegationToken(req *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse) {
	resp.ErrorCode, resp.IssueTimestamp = c.noTokens()
	resp.ExpiryTimestamp, resp.MaxTimestamp = resp.IssueTimestamp, resp.IssueTimestamp
	resp.PrincipalType, resp.PrincipalName = "User", c.may.User()
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = resp.PrincipalType, resp.PrincipalName
	if orEmpty(req.OwnerPrincipalName) != "" {
		resp.PrincipalType, resp.PrincipalName = orEmpty(req.OwnerPrincipalType), *req.OwnerPrincipalName
	}
}

func (c *conn) renewDelegationToken(_ *kmsg.RenewDelegationTokenRequest, resp *kmsg.RenewDelegationTokenResponse) {
	resp.ErrorCode, resp.ExpiryTimestamp = c.noTokens()
}

func (c *conn) expireDelegationToken(_ *kmsg.ExpireDelegationTokenRequest, resp *kmsg.ExpireDelegationTokenResponse) {
	resp.ErrorCode, resp.ExpiryTimestamp = c.noTokens()
}

func (c *conn) describeDelegationToken(_ *kmsg.DescribeDelegationTokenRequest, resp *kmsg.DescribeDelegationTokenResponse) {
	resp.ErrorCode, _ = c.noTokens()
}
