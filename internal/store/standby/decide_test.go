package standby

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/store/backup"
)

// situationOf returns the situation with the named facts.
func situationOf(facts string) situation {
	s := situation{history: "h"}
	flags := map[string]*bool{
		"empty": &s.empty, "marked": &s.marked, "synced": &s.synced, "single-log": &s.singleLog, "overdue": &s.overdue,
		"tied": &s.Tied, "others": &s.Others, "owns": &s.Owns, "earlier": &s.Earlier, "unlinked": &s.position.Unlinked,
	}
	for fact := range strings.FieldsSeq(facts) {
		if history, ok := strings.CutPrefix(fact, "at="); ok {
			s.position.History = history
		} else if fact == "no-history" {
			s.history = ""
		} else {
			*flags[fact] = true
		}
	}
	return s
}

func TestWhatAStandbyDoesWithItsDirectory(t *testing.T) {
	for _, c := range []struct {
		name, facts string
		want        action
		err         error
	}{
		{"the first server", "empty no-history", beginHistory, nil},
		{"a directory gets its first store", "no-history", beginHistory, nil},
		{"a promoted copy gets a new store", "others no-history", beginHistory, nil},
		{"a restore that wrote nothing", "marked empty no-history", unmark, nil},
		{"a new standby", "empty", follow, nil},
		{"a restarted standby", "marked tied synced at=h", follow, nil},
		{"an interrupted restore", "marked", follow, nil},
		{"a copy and an empty store", "marked others synced no-history", refuseCopy, nil},
		{"a copy and another history", "marked others synced", refuseCopy, nil},
		{"a writer and an empty store", "others synced no-history", refuse, errOtherStore},
		{"a writer and another history", "others synced", refuse, errOtherStore},
		{"the store of one log", "empty single-log", refuse, errSingleLog},
		{"a clone of a running writer", "tied owns synced", wait, nil},
		{"the last writer", "tied owns synced overdue", openAsItIs, nil},
		{"the last writer after a repair", "tied owns synced overdue unlinked", openAsItIs, nil},
		{"a restore to an earlier time", "tied earlier synced", openRestored, nil},
		{"an unrelated directory", "", openAsItIs, nil},
		{"a replaced writer", "tied synced at=h", follow, nil},
		{"a replaced writer of 0.5.0", "tied synced", follow, nil},
		{"a replaced writer that had moved to this store", "tied others synced at=h", follow, nil},
		{"a replaced writer that did not wait", "tied", refuse, errOnlyCopy},
		{"a replaced writer that was changed", "tied synced at=h unlinked", refuse, errOnlyCopy},
		{"a second writer", "tied others synced at=other", refuse, errOnlyCopy},
		{"a second writer of 0.5.0", "tied others synced", refuse, errOnlyCopy},
	} {
		got, err := decide(situationOf(c.facts))
		require.Equal(t, c.want, got, c.name)
		require.Equal(t, c.err, err, c.name)
	}
}

func TestTheObstaclesToATakeover(t *testing.T) {
	for _, c := range []struct {
		want   string
		change func(*backup.State)
	}{
		{"", func(*backup.State) {}},
		{"", func(s *backup.State) { s.Closed = true }},
		{"", func(s *backup.State) { s.LeftOut, s.Acknowledged = []string{"t-0"}, []string{"t-0"} }},
		{"store: t-1", func(s *backup.State) { s.LeftOut, s.Acknowledged = []string{"t-0", "t-1"}, []string{"t-0"} }},
		{"first upload", func(s *backup.State) { s.Time = time.Time{} }},
		{"before the store has them", func(s *backup.State) { s.Async = true }},
		{"no heartbeats", func(s *backup.State) { s.Claim.HeartbeatMillis = 0 }},
		{"earlier time", func(s *backup.State) { s.Claim.Earlier = true }},
		{"changes that the store lacks", func(s *backup.State) { s.Claim.Ahead = true }},
		{"without a takeover", func(s *backup.State) { s.Held = true }},
	} {
		s := &backup.State{Time: time.Unix(1, 0), Claim: backup.Claim{HeartbeatMillis: 2000}}
		c.change(s)
		if c.want == "" {
			require.NoError(t, obstacle(s))
		} else {
			require.ErrorContains(t, obstacle(s), c.want)
		}
	}
}

// An event is a second after the last: '.' is a poll without a sign of the writer, 'h' one with a sign, '_' no
// poll, 'x' a failed poll, and 'w' a write of the standby.
func TestWhatCountsAsSilence(t *testing.T) {
	const timeout = 6 * time.Second
	for events, seconds := range map[string]time.Duration{
		".": 0, "h...": 3, "h...h.": 1, "h________.": 1, "h....x..": 1, "h.....w": 3, "h...w...": 6, "h.w.": 2,
	} {
		var s silence
		for i, event := range events {
			switch now := time.Unix(int64(i), 0); event {
			case '.', 'h':
				s.observe(now, event == 'h', timeout)
			case 'x':
				s.reset()
			case 'w':
				s.noteWrite(now, timeout)
			}
		}
		require.Equal(t, seconds*time.Second, s.length, events)
	}
}

func TestWhereTheRecoveryOfACopyBegins(t *testing.T) {
	const settled = "00000000000000000010.log"
	for _, c := range []struct {
		name, active string
		log          backup.Log
		want         int64
	}{
		{"grown", settled, backup.Log{RecoveryPoint: 10}, 10},
		{"rolled", settled, backup.Log{RecoveryPoint: 30}, 10},
		{"compacted", settled, backup.Log{RecoveryPoint: 30, FirstDirty: 20}, 30},
		{"rewritten", "", backup.Log{RecoveryPoint: 30}, 30},
		{"deleted", "00000000000000000000.log", backup.Log{RecoveryPoint: 30}, 30},
	} {
		d := folder{active: c.active, files: map[string]*file{settled: {}}}
		require.Equal(t, c.want, d.toRecover(c.log).RecoveryPoint, c.name)
	}
}
