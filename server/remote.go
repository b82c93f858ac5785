package server

import (
	"context"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
)

const (
	// storeGrace is how long Shutdown lets requests wait for the remote store.
	storeGrace = time.Second
	// listWait is how long ListOffsets waits for the remote store. It is short, so that consumers
	// can start during an outage.
	listWait = 2 * time.Second
)

// openRemote sets s.store if acknowledgements wait for the Dir's remote store.
func (s *Server) openRemote() error {
	remote := s.dir.RemoteOptions()
	if !remote.Sync {
		return nil
	}
	if s.opts.Sync == seglog.SyncNever {
		return &seglog.OptionError{Field: "Sync", Value: "SyncNever", Want: "SyncAlways for a Dir with Remote.Sync"}
	}
	s.store = waiting.NewLimit(remote.Timeout, seglog.ErrNotShipped)
	s.hasStandby = s.dir.Heartbeat().Interval > 0
	return nil
}

// endStoreWaits ends the requests that still wait for the remote store after storeGrace, unless
// stop is called before. Closing a coordinator ends the waits inside it.
func (s *Server) endStoreWaits() (stop func() bool) {
	if s.store == nil {
		return func() bool { return false }
	}
	s.store.EndAfter(storeGrace)
	return time.AfterFunc(storeGrace, func() {
		_ = s.closeCoordinators() // Shutdown gets the same results
	}).Stop
}

// result points to the error of one entry in a response. message may be nil.
type result struct {
	code    *int16
	message **string
}

// shipChanges waits until the remote store has the changes of an administrative request, if
// acknowledgements wait for the store. If that fails, it replaces each success with the error.
//
// repeated are the codes with which the retry of a change that was made is refused. Clients take
// them as proof of the change, so they count as successes.
func (c *conn) shipChanges(results []result, repeated ...int16) {
	if c.store == nil {
		return
	}
	results = slices.DeleteFunc(results, func(r result) bool { return *r.code != 0 && !slices.Contains(repeated, *r.code) })
	if len(results) == 0 {
		return
	}
	ctx, release := c.store.Bound(context.Background())
	defer release()
	err := c.dir.Ship(ctx)
	if err == nil {
		return
	}
	for _, r := range results {
		*r.code = c.code(err)
		if r.message != nil {
			*r.message = messageOf(err)
		}
	}
}

// resultsOf returns the result of each entry.
func resultsOf[T any](entries []T, of func(*T) result) []result {
	results := make([]result, len(entries))
	for i := range entries {
		results[i] = of(&entries[i])
	}
	return results
}
