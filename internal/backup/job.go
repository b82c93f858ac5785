package backup

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
)

// Live is a log that is written to while it is saved.
type Live interface {
	// Locks returns the lock that keeps its segments in place, and the one that stops appends.
	Locks() (segments, appends sync.Locker)
	// Files lists its segments. It needs no lock.
	Files() []Source
	// Cut describes the log now, without I/O. Both locks are held.
	Cut() (Cut, error)
	// CheckPath fails if its directory was moved.
	CheckPath() error
}

// ErrChanged makes a Job start over: a log was added, removed or closed before the cut.
var ErrChanged = errors.New("the list of logs has changed")

// Job saves logs as they all are at one moment.
type Job struct {
	FS        vfs.FS
	Source    string
	Directory bool // Source is a log directory, not one log
	// List returns the logs in a fixed order, and a test that there are still no others.
	List func() (logs []Live, complete func() bool, err error)
}

// Run makes or updates the backup in target. copied is how many bytes it has written.
func (j Job) Run(ctx context.Context, target string) (m Manifest, copied int64, err error) {
	if target, err = vfs.Abs(j.FS, target); err != nil {
		return m, 0, err
	}
	if rel, err := filepath.Rel(j.Source, target); err == nil && filepath.IsLocal(rel) {
		return m, 0, &fault.OptionError{Field: "target", Value: target, Want: "a directory outside of " + j.Source}
	}
	if err := vfs.MakeDirectory(j.FS, target); err != nil {
		return m, 0, err
	}
	w, err := Begin(j.FS, j.Source, target)
	if err != nil {
		return m, 0, err
	}
	for err = ErrChanged; errors.Is(err, ErrChanged); {
		m, err = j.attempt(ctx, w)
	}
	return m, w.Copied, errors.Join(err, w.Close())
}

func (j Job) attempt(ctx context.Context, w *Writer) (m Manifest, err error) {
	if err := j.prefetch(ctx, w); err != nil {
		return m, err
	}
	logs, complete, err := j.List()
	if err != nil {
		return m, err
	}
	for _, l := range logs {
		segments, _ := l.Locks()
		segments.Lock()
	}
	at := time.Now()
	cuts, err := cut(logs, complete)
	for i, l := range logs {
		if err == nil {
			err = errors.Join(w.AddLog(ctx, cuts[i]), l.CheckPath())
		}
		segments, _ := l.Locks()
		segments.Unlock()
	}
	if err == nil && j.Directory {
		err = w.AddDirectory(ctx, cuts)
	}
	if err != nil {
		return m, err
	}
	return w.Commit(at)
}

// prefetch copies the sealed segments, the bulk of a backup, without any lock.
func (j Job) prefetch(ctx context.Context, w *Writer) error {
	logs, _, err := j.List()
	for _, l := range logs {
		for _, s := range l.Files() {
			if err == nil && s.Sealed {
				err = w.Prefetch(ctx, s)
			}
		}
	}
	return errors.Join(err, waiting.Err(ctx))
}

// cut stops all appends for a moment and notes where the logs are.
func cut(logs []Live, complete func() bool) (cuts []Cut, err error) {
	for _, l := range logs {
		_, appends := l.Locks()
		appends.Lock()
		defer appends.Unlock()
		c, err := l.Cut()
		if err != nil {
			return nil, err
		}
		cuts = append(cuts, c)
	}
	if !complete() {
		return nil, ErrChanged
	}
	return cuts, nil
}
