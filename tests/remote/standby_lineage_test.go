package remote_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// The record before each position is deleted, and the log has no topic id. So only its lineage can confirm a position.
func TestASuccessorConfirmsThePositionsOfTheWritersReaders(t *testing.T) {
	for name, succeed := range map[string]func(w, s *member) *world{
		"a standby": func(_, s *member) *world {
			advanceClock(2 * timeout)
			require.True(t, s.isWriter(), "%v", s.statusErr())
			return s.world
		},
		"a promoted copy": func(_, s *member) *world {
			s.kill()
			s.promote(false)
			s.rollBackStore(nil)
			require.True(t, s.start().isWriter(), "%v", s.err)
			return s.world
		},
		"a takeover": func(w, s *member) *world {
			s.kill()
			other := w.other()
			require.NoError(t, other.takeOver())
			return other
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newMember(newWorld(t, 1, keepsEntries)).start()
				require.True(t, w.isWriter())
				s := w.standby()
				l, err := w.EnsurePartition("events", 0)
				require.NoError(t, err)
				testkit.Plain(t, l, 2)
				advanceClock(10 * timeout) // the standby settles its copy
				require.NoError(t, l.TruncateTo(1))
				testkit.Plain(t, l, 2)
				revision := l.Revision(3)
				foreign := w.log("plain", 0).Revision(0)
				testkit.Plain(t, l, 1)
				require.NoError(t, l.DeleteBefore(3))
				w.ship()
				advanceClock(2 * poll)
				w.kill()

				l = succeed(w, s).log("events", 0)
				check, err := l.CheckPosition(3, revision)
				require.NoError(t, err)
				require.NoError(t, check.Cause)
				check, err = l.CheckPosition(3, foreign)
				require.NoError(t, err)
				require.ErrorIs(t, check.Cause, seglog.ErrRecreated)
			})
		})
	}
}
