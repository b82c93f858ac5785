package app

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

func TestStatusDistinguishesKindsOfFailure(t *testing.T) {
	wrap := func(err error) error { return fmt.Errorf("open log: %w", err) }
	for _, tt := range []struct {
		name string
		err  error
		want int
	}{
		{"done", nil, 0},
		{"disk", errors.New("disk"), 1},
		{"no such file", &fs.PathError{Op: "open", Path: "x", Err: fs.ErrNotExist}, 1},
		{"not a log", wrap(seglog.ErrNotALog), 1},
		{"usage", UsageErrorf("x"), 2},
		{"damage", Damagef("x"), 3},
		{"damage told", Silent(ErrDamage), 3},
		{"a corrupt segment", wrap(&seglog.CorruptionError{Err: record.ErrCorrupt}), 3},
		{"segments overlap", wrap(&seglog.OverlapError{}), 3},
		{"out of range", wrap(&seglog.OffsetError{}), 4},
		{"a gap", wrap(&seglog.GapError{}), 4},
		{"not found", NotFoundf("x"), 4},
		{"locked", wrap(&vfs.LockError{Name: "x/.lock", PID: 7}), 5},
		{"interrupted", wrap(interrupt.Error{Signal: syscall.SIGINT}), 130},
		{"terminated", interrupt.Error{Signal: syscall.SIGTERM}, 143},
		{"hint", Hint(wrap(&seglog.OffsetError{}), "x"), 4},
	} {
		t.Run(tt.name, func(t *testing.T) { require.Equal(t, tt.want, Status(tt.err)) })
	}
	require.NoError(t, Hint(nil, "x"))
	require.NoError(t, Silent(nil))
}

func TestErrorsAreOneLineAndWhatToDo(t *testing.T) {
	for _, tt := range []struct {
		name string
		err  error
		want string
	}{
		{"plain", errors.New("x: disk"), "logtool: x: disk\n"},
		{"hint", Hint(errors.New("x: disk"), "logtool y"), "logtool: x: disk\ntry: logtool y\n"},
		{"told", Silent(errors.New("x")), ""},
		{"interrupted", interrupt.Error{Signal: syscall.SIGINT}, ""},
		{"locked", &vfs.LockError{Name: "x/.lock", PID: 7}, "logtool: x/.lock: locked by process 7\n" +
			"try: stop that process first; a Go program takes commands if it calls operate.New(node, nil).Listen(); ls, stat, dump, cat, lookup and verify need no lock\n"},
		{"usage", UsageErrorf("bad flag"), "logtool: bad flag\ntry: logtool ls --help\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var b bytes.Buffer
			a := New(Env{Stderr: &b})
			a.UsageHint = "logtool ls --help"
			a.Report(tt.err)
			require.Equal(t, tt.want, b.String())
		})
	}
}

// ticking returns a clock that advances by step on every call.
func ticking(step time.Duration) func() time.Time {
	now := time.Time{}.Add(time.Hour)
	return func() time.Time {
		now = now.Add(step)
		return now
	}
}

func TestProgressAppearsOnATerminalAfterASecond(t *testing.T) {
	show := func(terminal, quiet bool, step time.Duration) string {
		var b bytes.Buffer
		a := New(Env{Stderr: &b, StderrTerminal: terminal, Now: ticking(step)})
		a.Quiet = quiet
		p := a.Progress("reading")
		p.Update(1<<20, 4<<20)
		p.Update(2<<20, 4<<20)
		p.Clear()
		p.Clear()
		return b.String()
	}
	require.Equal(t, "\r\x1b[Kreading  25% of 4.0 MiB\r\x1b[Kreading  50% of 4.0 MiB\r\x1b[K", show(true, false, time.Second))
	require.Equal(t, "\r\x1b[Kreading  50% of 4.0 MiB\r\x1b[K", show(true, false, 700*time.Millisecond))
	require.Empty(t, show(true, false, 100*time.Millisecond))
	require.Empty(t, show(false, false, time.Second))
	require.Empty(t, show(true, true, time.Second))
}
