package copying

import (
	"sync"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// throttledFor is how long the progress line names a throttle after its pause has ended. It spans the rounds
// between two pauses.
const throttledFor = 5 * time.Second

// status writes the progress line, the warnings and the notes of a copy. Its methods may be called from any
// goroutine.
type status struct {
	app *app.App

	mu          sync.Mutex
	progress    *app.Progress // nil unless the copy is running
	done, total int64
	remarkUntil time.Time
	throttling  map[string]bool // the sides that have throttled the copy
}

func (s *status) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress, s.throttling = s.app.Progress("copying"), map[string]bool{}
}

func (s *status) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Clear()
	s.progress = nil
}

func (s *status) update(done, total int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.app.Now().After(s.remarkUntil) {
		s.progress.Remark = ""
	}
	s.done, s.total = done, total
	s.progress.Update(done, total)
}

func (s *status) warn(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Clear()
	s.app.Warnf("%s", text)
}

func (s *status) trouble(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Clear()
	if err != nil {
		s.app.Warnf("%v; trying again", err)
	} else if !s.app.Quiet {
		s.app.Notef("the copy continues")
	}
}

// throttled shows a pause that a side has requested. The first one also gets a note, because only a terminal has
// a progress line.
func (s *status) throttled(side string, pause time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.progress == nil {
		return
	}
	if !s.throttling[side] && !s.app.Quiet {
		s.throttling[side] = true
		s.progress.Clear()
		s.app.Notef("the copy is throttled by a quota of the %s, and continues at the rate that it allows", side)
	}
	s.progress.Remark, s.remarkUntil = "throttled by the "+side, s.app.Now().Add(pause+throttledFor)
	s.progress.Update(s.done, s.total)
}
