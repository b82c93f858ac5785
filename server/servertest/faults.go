package servertest

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/server"
)

// ErrorCode is an error code of Kafka's protocol. Any code works; these are common ones.
type ErrorCode = int16

// Clients retry after the first four, and report the others to the application.
const (
	NotLeaderOrFollower      ErrorCode = 6
	RequestTimedOut          ErrorCode = 7
	CoordinatorNotAvailable  ErrorCode = 15
	NotEnoughReplicas        ErrorCode = 19
	TopicAuthorizationFailed ErrorCode = 29
	InvalidRecord            ErrorCode = 87
)

// FailProduces refuses the next n produce requests with the code. It stores none of them.
func (b *Broker) FailProduces(n int, code ErrorCode) {
	b.Inject(kmsg.Produce, n, server.Fault{ErrorCode: code})
}

// FailFetches refuses the next n fetch requests with the code.
func (b *Broker) FailFetches(n int, code ErrorCode) {
	b.Inject(kmsg.Fetch, n, server.Fault{ErrorCode: code})
}

// FailCommits refuses the next n offset commits with the code.
func (b *Broker) FailCommits(n int, code ErrorCode) {
	b.Inject(kmsg.OffsetCommit, n, server.Fault{ErrorCode: code})
}

// LoseAcks stores the next n produce requests, but closes the connection instead of
// answering. A producer that is not idempotent then writes duplicates.
func (b *Broker) LoseAcks(n int) { b.Inject(kmsg.Produce, n, server.Fault{DropResponse: true}) }

// Inject applies a fault to the next n requests of a kind. It replaces the fault that was
// planned for that kind, so an n of 0 ends it.
func (b *Broker) Inject(kind kmsg.Key, n int, fault server.Fault) { b.faults.Inject(kind, n, fault) }

// Delay makes every request wait for d. Delay(0) ends that.
func (b *Broker) Delay(d time.Duration) { b.faults.Delay(d) }

// Requests returns how many requests of a kind have arrived.
func (b *Broker) Requests(kind kmsg.Key) int { return b.faults.Requests(kind) }

// CloseConnections cuts off all clients. They can connect again.
func (b *Broker) CloseConnections() { b.Server().CloseConnections() }

// ForgetGroup removes a group with its members and committed offsets.
func (b *Broker) ForgetGroup(group string) {
	b.tb.Helper()
	b.checkRunning()
	b.check(testbroker.ForgetGroup(b.Server(), group))
}
