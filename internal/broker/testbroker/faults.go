// Package testbroker has the parts of a broker for tests that package servertest and
// "logtool serve --test" share: planned faults, kills, and a port that outlasts a restart.
package testbroker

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

// Faults plans how a server misbehaves, and counts its requests. The zero value plans no fault.
// Its methods may be called from any goroutine.
type Faults struct {
	mu    sync.Mutex
	delay time.Duration
	plans map[kmsg.Key]*plan
}

type plan struct {
	fault      server.Fault
	left, seen int
}

func (f *Faults) of(kind kmsg.Key) *plan {
	if f.plans == nil {
		f.plans = map[kmsg.Key]*plan{}
	}
	if f.plans[kind] == nil {
		f.plans[kind] = new(plan)
	}
	return f.plans[kind]
}

// Inject applies a fault to the next n requests of a kind, in place of the fault that was planned.
func (f *Faults) Inject(kind kmsg.Key, n int, fault server.Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.of(kind)
	p.fault, p.left = fault, n
}

// Delay makes every later request wait for d.
func (f *Faults) Delay(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delay = d
}

// Requests returns how many requests of a kind have arrived.
func (f *Faults) Requests(kind kmsg.Key) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.of(kind).seen
}

// Next counts a request and returns its fault. It is the function for server.Options.Faults.
func (f *Faults) Next(kind kmsg.Key) (fault server.Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.of(kind)
	p.seen++
	if p.left > 0 {
		p.left--
		fault = p.fault
	}
	fault.Delay += f.delay
	return fault
}

// ForgetGroup removes a group with its members and committed offsets.
func ForgetGroup(srv *server.Server, group string) error {
	ctx, groups := context.Background(), srv.Groups()
	var err error = offsetslog.ErrNonEmptyGroup
	for errors.Is(err, offsetslog.ErrNonEmptyGroup) && !errors.Is(err, offsetslog.ErrAssigned) { // a member can join between the two calls
		if err = groups.Hooks().RemoveMembers(ctx, group); err == nil {
			err = srv.Shares().DeleteGroup(ctx, group)
		}
	}
	if err != nil {
		return fmt.Errorf("forget group %q: %w", group, err)
	}
	return nil
}
