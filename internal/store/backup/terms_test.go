package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

var someHistory = strings.Repeat("ab", historyBytes)

// stateAfter applies one entry for each character. A letter is the claim of that writer, where y is asynchronous
// and z is ahead. '.' is a point, '-' one that leaves a log out, and '+' one that includes entry 9 of a.
// '|' is no entry, but a snapshot of 0.5.0.
func stateAfter(t *testing.T, entries string) *State {
	s := newState()
	for _, kind := range entries {
		e := &entry{History: someHistory, Seq: s.Seq + 1, Time: time.Unix(1, 0), Point: true}
		switch kind {
		case '|':
			s.Terms, s.TermsFrom, s.Acknowledged = nil, 0, nil
			continue
		case '.':
		case '-':
			e.LeftOut = []string{"t-0"}
		case '+':
			e.Includes = &Term{"a", 9}
		default:
			e.Point = false
			e.Claim = &Claim{Owner: string(kind), Entry: e.Seq, Async: kind == 'y', Ahead: kind == 'z'}
		}
		require.NoError(t, s.apply(e))
	}
	return s
}

func TestWhichStatesIncludeAPosition(t *testing.T) {
	at := Position{History: someHistory, Term: Term{"a", 4}}
	for entries, want := range map[string]bool{
		"": false, "a..": false, "a...": true, "a....": true, "a...b.c.": true, "b.a.": true,
		"a..b....": false, "a.b...c.": false, "b.....": false, "b....c.": false, "ab": false, "ab+": true,
		"a...b|.": true, "a..b.|.": false, "a|..b.c.": false,
		"a..." + strings.Repeat("bc", maxTerms): true,
	} {
		require.Equal(t, want, stateAfter(t, entries).Includes(at), "%.20s", entries)
	}
}

func TestWhenALogThatIsLeftOutMayLackAcknowledgedRecords(t *testing.T) {
	for entries, want := range map[string]bool{
		"a.-": false, "a.--b-": false, "a-": true, "a--": true, "a-.-": false,
		"y.a-": true, "y.a--b-": true, "y.a.-": false, "a.-z-": true, "a.-|-": true,
	} {
		require.Equal(t, want, len(stateAfter(t, entries).Lacking()) > 0, entries)
	}
}

func TestADamagedPositionIsUnknown(t *testing.T) {
	dir := t.TempDir()
	want := Position{Version: 1, History: someHistory, Term: Term{"a", 4}, Stage: Copied}
	require.NoError(t, want.Save(vfs.OS, dir))
	got, err := ReadPosition(vfs.OS, dir)
	require.NoError(t, err)
	require.Equal(t, want, got)

	path := dir + "/" + layout.PositionName
	data, err := vfs.ReadFile(vfs.OS, path, positionBytes)
	require.NoError(t, err)
	for _, damaged := range []string{"", string(data[:100]), strings.Replace(string(data), `"seq":4`, `"seq":3`, 1)} {
		require.NoError(t, vfs.WriteFileAtomic(vfs.OS, path, []byte(damaged)))
		got, err = ReadPosition(vfs.OS, dir)
		require.NoError(t, err)
		require.Zero(t, got)
	}
}
