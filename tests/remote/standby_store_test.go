package remote_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/remote"
)

// someRequests matches a percentage of the requests with a verb, or of all requests if verb is empty.
func someRequests(seed uint64, percent int, verb string) func(simstore.Request) bool {
	return func(r simstore.Request) bool {
		return (verb == "" || r.Verb == verb) && rand.New(rand.NewPCG(seed, uint64(r.N))).IntN(100) < percent
	}
}

func TestWithSporadicErrorsAStandbyReplacesOnlyADeadWriter(t *testing.T) {
	for seed := range level.Seeds(3) {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			s, want := w.standby(), w.view()
			w.injectFault(someRequests(2*seed, 10, ""), simstore.Fail)
			s.injectFault(someRequests(2*seed+1, 10, ""), simstore.Fail)
			for range 300 {
				advanceClock(time.Second)
				require.NoError(t, s.statusErr())
				require.True(t, w.Heartbeat().Confirmed)
			}
			require.False(t, s.isWriter())
			w.kill()
			advanceClock(2 * timeout)
			require.True(t, s.isWriter(), "%v", s.statusErr())
			require.Equal(t, want, s.view())
		})
	}
}

func TestAPartialOutageCausesNoTakeover(t *testing.T) {
	for _, verb := range []string{"", "create", "read"} {
		for _, percent := range []int{50, 70, 90} {
			synctest.Test(t, func(t *testing.T) {
				w := firstWriter(t, 1)
				s := w.standby()
				w.injectFault(someRequests(1, percent, verb), simstore.Fail)
				s.injectFault(someRequests(2, percent, verb), simstore.Fail)
				advanceClock(5 * time.Minute)
				w.client.SetFaults(nil)
				s.client.SetFaults(nil)
				advanceClock(2 * timeout)
				require.False(t, s.isWriter(), "%d %% of %q", percent, verb)
				require.True(t, w.Heartbeat().Confirmed)
			})
		}
	}
}

func TestAStandbyTakesOverWithOneWriteASecondForEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written sync.Map
		tooSoon := func(r simstore.Request) bool { // a rejected write counts too
			if r.Verb != "create" && r.Verb != "delete" {
				return false
			}
			last, ok := written.Swap(r.Key, time.Now())
			return ok && time.Since(last.(time.Time)) < time.Second
		}
		w := firstWriter(t, 1)
		s, want := newMember(w.other()), w.view()
		w.injectFault(tooSoon, simstore.Fail)
		s.injectFault(tooSoon, simstore.Fail)
		s.start()
		advanceClock(2 * timeout)
		require.NoError(t, s.statusErr())
		w.kill()
		advanceClock(3 * timeout)
		require.True(t, s.isWriter(), "%v", s.statusErr())
		require.Equal(t, want, s.view())
	})
}

// racyStore checks the condition of a write at its start. In one race of five it does not check it again.
type racyStore struct {
	remote.Store
	races *atomic.Int64
}

func (s racyStore) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	if r, err := s.Read(ctx, key, 0, 1); err == nil {
		return errors.Join(remote.ErrExists, r.Close())
	}
	time.Sleep(time.Millisecond) // on the fake clock
	err := s.Store.Create(ctx, key, body, size)
	if errors.Is(err, remote.ErrExists) && s.races.Add(1)%5 == 0 {
		return nil
	}
	return err
}

func TestEachStartWarnsOfAStoreThatLetsTwoWritesWin(t *testing.T) {
	for racy, warnings := range map[bool]int{false: 0, true: 2} {
		synctest.Test(t, func(t *testing.T) {
			var logged lockedLog
			w := newMember(newWorld(t, 1, func(o *seglog.DirOptions) {
				o.Remote.Sync, o.Logger = true, slog.New(slog.NewTextHandler(&logged, nil))
				if racy {
					o.Remote.Store = racyStore{o.Remote.Store, new(atomic.Int64)}
				}
			})).start()
			advanceClock(time.Second)
			require.True(t, w.isWriter())
			require.NoError(t, w.standby().statusErr())
			require.Equal(t, warnings, strings.Count(logged.String(), "may not keep a second writer out"))
			for key, data := range w.store.Objects() {
				require.NotContains(t, []string{"first", "second"}, string(data), "the probe has left %s", key)
			}
		})
	}
}
