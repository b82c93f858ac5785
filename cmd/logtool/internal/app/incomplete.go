package app

import (
	"fmt"
	"slices"
	"sync"

	"github.com/seglog/seglog"
)

// This file gives exit status 3 to every command that has gone on after damage, or has covered only a part of what it
// was given.

// maxFindings bounds the findings that a run keeps.
const maxFindings = 20

// findings are the reasons why the results of a run are incomplete.
type findings struct {
	mu     sync.Mutex
	any    bool
	unseen []string // not printed yet
}

func (f *findings) add(text string, printed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.any = true
	if !printed && len(f.unseen) < maxFindings && !slices.Contains(f.unseen, text) {
		f.unseen = append(f.unseen, text)
	}
}

// Incomplete warns once of damage, or of something that the command leaves out. The command goes on, and ends with
// exit status 3.
func (a *App) Incomplete(format string, args ...any) {
	a.WarnOnce(format, args...)
	a.findings.add(fmt.Sprintf(format, args...), !a.Quiet)
}

// NoteLosses is like Incomplete for what the open of a log has found. It prints nothing if the command reports damage
// itself.
func (a *App) NoteLosses(path string, log *seglog.Log) {
	for _, loss := range log.Hooks().Losses() {
		a.findings.add(fmt.Sprintf("%s: %v", path, loss), false)
	}
}

// Result returns the error of the run, given that of its command. "Not found" is no answer from incomplete data.
func (a *App) Result(err error) error {
	f := &a.findings
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.any || err != nil && Status(err) != StatusNotFound {
		return err
	}
	for _, text := range f.unseen {
		a.Notef("%s", text)
	}
	if err == nil {
		return Silent(ErrDamage)
	}
	return &categorized{err, ErrDamage}
}
