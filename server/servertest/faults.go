package servertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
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
func (b *Broker) Inject(kind kmsg.Key, n int, fault server.Fault) {
	b.faults.mu.Lock()
	defer b.faults.mu.Unlock()
	p := b.faults.of(kind)
	p.fault, p.left = fault, n
}

// Delay makes every request wait for d. Delay(0) ends that.
func (b *Broker) Delay(d time.Duration) {
	b.faults.mu.Lock()
	defer b.faults.mu.Unlock()
	b.faults.delay = d
}

// Requests returns how many requests of a kind have arrived.
func (b *Broker) Requests(kind kmsg.Key) int {
	b.faults.mu.Lock()
	defer b.faults.mu.Unlock()
	return b.faults.of(kind).seen
}

// CloseConnections cuts off all clients. They can connect again.
func (b *Broker) CloseConnections() { b.Server().CloseConnections() }

// ForgetGroup removes a group with its members and committed offsets.
func (b *Broker) ForgetGroup(group string) {
	b.tb.Helper()
	ctx, groups := context.Background(), b.Server().Groups()
	var err error = offsetslog.ErrNonEmptyGroup
	for errors.Is(err, offsetslog.ErrNonEmptyGroup) { // a member can join between the two calls
		if err = groups.RemoveMembers(ctx, group); err == nil {
			err = groups.DeleteGroup(ctx, group)
		}
	}
	if err != nil {
		b.check(fmt.Errorf("forget group %q: %w", group, err))
	}
}

type faults struct {
	mu    sync.Mutex
	delay time.Duration
	plans map[kmsg.Key]*plan
}

type plan struct {
	fault      server.Fault
	left, seen int
}

func (f *faults) of(kind kmsg.Key) *plan {
	if f.plans == nil {
		f.plans = map[kmsg.Key]*plan{}
	}
	if f.plans[kind] == nil {
		f.plans[kind] = new(plan)
	}
	return f.plans[kind]
}

func (f *faults) next(kind kmsg.Key) (fault server.Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.of(kind)
	if p.seen++; p.left > 0 {
		p.left--
		fault = p.fault
	}
	fault.Delay += f.delay
	return fault
}
