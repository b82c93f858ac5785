package app

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/logfiles"
)

// This file gives exit status 3 to every command that has gone on after damage, or has covered only a part of what it
// was given.

// maxFindings bounds the findings that a run keeps.
const maxFindings = 20

// partialReaders are the commands for which findings.partial is true.
var partialReaders = []string{"append", "cat", "console", "lookup", "recover"}

// findings are the reasons why the results of a run are incomplete.
type findings struct {
	mu     sync.Mutex
	any    bool
	unseen []string // not printed yet
	// partial says that the command reads only some offsets of a log, so damage elsewhere does not concern it.
	partial bool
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
	a.noteLosses(path, log, !a.findings.partial)
}

func (a *App) noteLosses(path string, log *seglog.Log, all bool) {
	for _, loss := range log.Hooks().Losses(all) {
		a.findings.add(fmt.Sprintf("%s: %v", path, loss), false)
	}
}

// LookForLosses is like NoteLosses for a command that uses all files of the log in dir without opening it.
func (a *App) LookForLosses(dir string) {
	if log, err := seglog.Open(dir, a.ReadOptions(dir)); err == nil { // the command reports errors itself
		a.noteLosses(dir, log, true)
		log.Close()
	} else if errors.Is(err, logfiles.ErrEmptied) {
		a.findings.add(err.Error(), false)
	} else if deleted, ok := errors.AsType[*logfiles.DeletedError](err); ok {
		a.Incomplete("%s: %v", dir, deleted)
	}
}

// Result returns the error of the run, given that of its command. A failure or "not found" may follow from what is
// missing, so these become status 3 too.
func (a *App) Result(err error) error {
	f := &a.findings
	f.mu.Lock()
	defer f.mu.Unlock()
	switch status := Status(err); {
	case !f.any:
		return err
	case err == nil, status == StatusNotFound, status == StatusFailed:
	case status != StatusDamage || !f.partial: // no read of a partial reader returns its findings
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
