// Package interrupt detects that a command should end early, because of a signal or a closed pipe.
package interrupt

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"
)

// Error is the cause of a context that a signal has ended.
type Error struct{ Signal syscall.Signal }

func (e Error) Error() string { return fmt.Sprintf("ended by signal: %v", e.Signal) }

// Unwrap returns context.Canceled, which is what most callers test for.
func (e Error) Unwrap() error { return context.Canceled }

// WithSignals returns a context that ends at the first SIGINT, SIGTERM or, except under nohup,
// SIGHUP. A signal that comes a second later ends the process at once. An earlier one is ignored,
// because timeout(1) signals both the process and its group. stop releases the signals.
//
// A write to a closed pipe then returns an error and does not kill the process, so commands
// can clean up.
func WithSignals(parent context.Context) (ctx context.Context, stop func()) {
	signal.Ignore(syscall.SIGPIPE)
	ctx, cancel := context.WithCancelCause(parent)
	caught := make(chan os.Signal, 8) // a SIGHUP that is passed over must not displace a SIGTERM
	signal.Notify(caught, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP
		signal.Notify(caught, syscall.SIGHUP)
	}
	go func() {
		for ctx.Err() == nil {
			select {
			case sig := <-caught:
				if s, ok := sig.(syscall.Signal); ok && (s != syscall.SIGHUP || hangupReceivers.Load() == 0) {
					time.AfterFunc(time.Second, func() { signal.Stop(caught) })
					cancel(Error{Signal: s})
				}
			case <-ctx.Done():
			}
		}
	}()
	return ctx, func() {
		signal.Stop(caught)
		cancel(nil)
	}
}

// hangupReceivers counts the callers of Hangups. It is global because signals are.
var hangupReceivers atomic.Int32

// Hangups sends SIGHUP to the returned channel until stop is called, even under nohup. In that time
// the signal does not end the context of WithSignals.
func Hangups() (hangups <-chan os.Signal, stop func()) {
	caught := make(chan os.Signal, 1)
	hangupReceivers.Add(1)
	signal.Notify(caught, syscall.SIGHUP)
	return caught, func() {
		signal.Stop(caught)
		hangupReceivers.Add(-1)
	}
}
