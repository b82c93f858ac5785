// Package standby keeps a log directory in step with a remote store, and makes it the store's writer when the
// present writer has stopped or is silent.
//
// Time decides only when a standby tries. A standby claims the entry after the last one in its copy, with the
// store's conditional write. So either its copy has everything that any writer has acknowledged and the old writer
// can add nothing more, or the claim fails and the standby goes on following.
//
// The directory records its position in the history. A store that lacks that position is not followed.
//
//	standby.go  the loop: polling, and taking over
//	decide.go   what to do with the directory at the start; the reasons not to take over
//	silence.go  measuring the writer's silence
//	replica.go  applying points to the directory
//	change.go   applying a point to one folder
//	rewinds.go  the order of the folders in a point with a truncation
//	settle.go   indexing the copy, and checking it
//	aside.go    keeping the unshipped records of a replaced writer
//	promote.go  making a log directory of a copy whose store is lost
package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

const (
	// A standby polls pollsPerTimeout times within its timeout, and at least once in maxPoll.
	pollsPerTimeout = 24
	maxPoll         = 250 * time.Millisecond
	// surveyInterval is the longest time between two listings of the history.
	surveyInterval = time.Minute
	// warnInterval is the shortest time between two warnings about a lasting obstacle.
	warnInterval = time.Minute
)

// Status describes a standby.
type Status struct {
	// Current is a time at which the store had nothing that the copy lacks. It is zero until the copy is complete.
	Current time.Time
	// Point is the time of the restore point that the copy has.
	Point time.Time
	// Silence is how long the writer has shown no sign of life while the store answered.
	Silence time.Duration
	// Err is the reason why the standby would not take over, or nil.
	Err error
	// DownloadedBytes counts what the standby has read from the store.
	DownloadedBytes int64
}

// Config describes a standby.
type Config struct {
	Store remote.Store
	// Restore has the directory. Run calls its Close.
	Restore *backup.Restore
	// Timeout is how long the writer may be silent. StoreTimeout is how long a download may stall.
	Timeout, StoreTimeout time.Duration
	Logger                *slog.Logger
	// Report is called after each poll.
	Report func(Status)
	// CheckLog opens and closes a log of the copy, and checks its offsets.
	CheckLog func(dir string, want backup.Log, head *backup.State) error
	// Open opens the directory as the store's writer.
	Open func(*backup.Heartbeat) error
}

var (
	errCopying = errors.New("the copy is not complete yet")
	errRemains = fmt.Errorf("%w: the standby's directory was replaced, or removed in part; the standby needs an empty one", fault.ErrMoved)
)

// fatal is an error that ends Run.
type fatal struct{ error }

type standby struct {
	Config
	follower *backup.Follower
	replica  *replica // nil until the directory is a follower's copy
	silence  silence
	status   Status

	answers  int       // how many polls have succeeded
	failures int64     // Follower.Failures at the last of them
	contest  bool      // a writer has shown a sign of life since the standby began to watch
	writable bool      // the store has taken a write since the last failure
	surveyed time.Time // zero if the next poll must list the history
	polled   time.Time
	lastBeat time.Time // when a heartbeat was last seen
	moved    time.Time // when the copy was found removed or replaced; zero once that is handled
	warned   time.Time // zero while there is no obstacle
}

// Run follows the store until Config.Open has succeeded. It waits out every trouble of the store and the disk.
// It returns an error if ctx ends, if the directory or the store is the wrong one, or if Open fails for a
// reason that is not the store's.
func Run(ctx context.Context, c Config) error {
	defer c.Restore.Close()
	s := &standby{Config: c, follower: backup.NewFollower(c.Store, c.StoreTimeout, min(c.StoreTimeout, c.Timeout))}
	lock := filepath.Join(c.Restore.Target, layout.LockFileName)
	if held, _ := c.Restore.FS.LockHeld(lock); held { // the open reports other errors
		return &vfs.LockError{Name: lock}
	}
	s.status.Err = errCopying
	s.Report(s.status)
	poll := min(s.Timeout/pollsPerTimeout, maxPoll)
	backoff := waiting.Backoff{First: poll, Max: s.Timeout / backup.MissedHeartbeats}
	for {
		began := time.Now()
		next, err := s.step(ctx)
		var end fatal
		switch {
		case next == opened:
			return nil
		case ctx.Err() != nil:
			return waiting.Err(ctx)
		case errors.As(err, &end):
			return end.error
		}
		pause := poll - time.Since(began)
		if err != nil {
			s.silence.reset()
			s.surveyed, s.writable, pause = time.Time{}, false, backoff.Next()
		} else {
			backoff.Reset()
		}
		s.report(err)
		if next == pollAtOnce && err == nil {
			continue
		}
		if err := waiting.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// outcome is what follows a step.
type outcome int

const (
	pollLater outcome = iota
	pollAtOnce
	opened
)

// step polls once, and acts on what it has found.
func (s *standby) step(ctx context.Context) (outcome, error) {
	began := time.Now()
	alive, more, err := s.poll(ctx)
	switch {
	case s.answers == 0 && errors.Is(err, remote.ErrRefused):
		return pollLater, fatal{err}
	case s.replica == nil && errors.Is(err, backup.ErrInvalid) && backup.HasShipped(s.Restore.FS, s.Restore.Target) &&
		!s.has(layout.RestoringName):
		return s.open(nil) // only the directory that owns a damaged history can continue it
	case errors.Is(err, backup.ErrInvalid) && backup.IsCopy(s.Restore.FS, s.Restore.Target):
		return pollLater, fmt.Errorf("%w; if the writer's directory is lost, stop this server and run logtool promote %s",
			err, fault.ShellWord(s.Restore.Target))
	case err != nil:
		return pollLater, err
	}
	s.answers++
	s.contest = s.contest || alive && s.answers > 2 // the first poll finds the old entries, and the second the old heartbeats
	if err := s.checkDirectory(); err != nil {
		return pollLater, err
	}
	if s.replica == nil {
		if next, err := s.begin(ctx); s.replica == nil {
			return next, err
		}
	}
	if err := s.replica.update(ctx); err != nil {
		return pollLater, err
	}
	s.status.Point = s.follower.Time
	if more {
		return pollAtOnce, s.replica.settle(ctx, false)
	}
	s.status.Current = began
	return s.watch(ctx)
}

// checkDirectory drops the replica if its directory was removed or replaced. The standby then begins as at its start.
// If files are left, it first waits for a timeout, because the removal may still be running.
func (s *standby) checkDirectory() error {
	if s.replica != nil && s.Restore.Moved() {
		condition.Covered.Warn(s.Logger, "the standby's directory was removed or replaced", "dir", s.Restore.Target)
		_ = s.Restore.Close() // the lock protects nothing any more
		s.replica, s.moved, s.status = nil, time.Now(), Status{Err: errCopying}
		s.Report(s.status)
	}
	if s.moved.IsZero() {
		return nil
	}
	switch found, err := s.situation(); {
	case err != nil:
		return fatal{err}
	case found.empty:
	case time.Since(s.moved) < s.Timeout:
		return errRemains
	case !found.Tied && !found.marked:
		return fatal{errRemains}
	}
	s.moved = time.Time{}
	return nil
}

// poll reads what the writer has added, and updates the silence. If `more` is true, further entries follow.
func (s *standby) poll(ctx context.Context) (alive, more bool, err error) {
	f, now := s.follower, time.Now()
	seq, interval := f.Seq, heartbeatOf(f.State)
	survey := now.Sub(s.surveyed) > surveyInterval || now.Sub(s.polled) > s.Timeout
	s.polled = now
	// Look for a heartbeat first, so that the entry which it names exists when the entries are read.
	if since := now.Sub(s.lastBeat); interval > 0 && !f.Closed && (survey || since > interval*3/4) {
		if alive, err = f.NextHeartbeat(ctx, since > interval*3/2); err != nil {
			return false, false, err
		} else if alive {
			s.lastBeat = now
		}
	}
	if survey {
		if err := f.Survey(ctx); err != nil {
			return false, false, err
		}
		s.surveyed = now
	}
	if more, err = f.Advance(ctx); err != nil {
		return false, false, err
	}
	alive = alive || f.Seq != seq
	if failures := f.Failures(); failures != s.failures {
		s.failures = failures
		s.silence.skip()
	}
	s.silence.observe(time.Now(), alive, s.timeout())
	return alive, more, nil
}

// timeout is how long the present writer may be silent.
func (s *standby) timeout() time.Duration {
	return max(s.Timeout, backup.MissedHeartbeats*heartbeatOf(s.follower.State))
}

// has reports whether the directory has a file.
func (s *standby) has(name string) bool {
	_, err := s.Restore.FS.Stat(filepath.Join(s.Restore.Target, name))
	return err == nil
}

func (s *standby) situation() (situation, error) {
	f, r := s.follower, s.Restore
	relation, tieErr := f.RelationOf(r)
	position, positionErr := backup.ReadPosition(r.FS, r.Target)
	used, listErr := backup.HasOwnFiles(r.FS, r.Target)
	patience := heartbeatOf(f.State) * 3 / 2
	if s.contest {
		patience *= 2
	}
	return situation{
		Relation: relation, position: position,
		empty: !used, marked: s.has(layout.RestoringName), synced: s.has(layout.SyncedName),
		history: f.History, singleLog: !f.Claim.Directory, overdue: f.Closed || s.silence.length >= patience,
	}, cmp.Or(tieErr, positionErr, listErr)
}

// begin opens the directory, or makes it a follower's copy, or waits.
func (s *standby) begin(ctx context.Context) (outcome, error) {
	f, r := s.follower, s.Restore
	found, err := s.situation()
	if err != nil {
		return pollLater, fatal{err}
	}
	switch next, err := decide(found); next {
	case refuse:
		return pollLater, fatal{err}
	case refuseCopy:
		unknown := fmt.Errorf("%w: the directory is a copy of a history that this store does not hold", backup.ErrInvalid)
		return pollLater, fatal{cmp.Or(r.CheckTarget(f.State), unknown)}
	case unmark:
		if err := r.Reopen(); err != nil {
			return pollLater, fatal{err}
		}
		return pollAtOnce, r.End()
	case beginHistory:
		if found.empty {
			if err := backup.RefuseUnused(ctx, s.Store, s.StoreTimeout); errors.Is(err, backup.ErrUnused) {
				return pollLater, fatal{err}
			} else if err != nil {
				return pollLater, err
			}
			condition.Notice.Warn(s.Logger, "the store is empty, so there is nothing to restore")
		}
		return s.open(f.Copy())
	case openAsItIs, openRestored:
		result, err := s.open(nil)
		if next == openRestored && errors.Is(err, backup.ErrTakenOver) {
			err = fatal{err}
		}
		return result, err
	case follow:
		return pollLater, s.follow(ctx, found)
	}
	return pollLater, nil
}

// follow makes the directory a copy. If the store has gone back, the standby waits, because the writer may return
// and ship the rest again.
func (s *standby) follow(ctx context.Context, found situation) (err error) {
	f, r := s.follower, s.Restore
	if err := r.CheckTarget(f.State); err != nil {
		return err
	}
	at := found.position
	if found.empty || found.marked && !backup.IsCopy(r.FS, r.Target) {
		at = f.Position(backup.Filling)
	}
	if err := r.Reopen(); err != nil {
		return fatal{err}
	}
	if !found.marked || found.Wrote {
		err = setAside(ctx, f, r, at, s.Logger)
	}
	if err == nil && at.History == "" {
		at = f.Position(backup.Updating)
	}
	if err == nil {
		err = at.Save(r.FS, r.Target)
	}
	if err == nil {
		err = f.Tie(r)
	}
	if err != nil {
		return errors.Join(err, r.Close())
	}
	s.Logger.Info("following the store as a standby", "writer", f.Claim.Source, "timeout", s.timeout())
	s.replica = newReplica(&s.Config, f, at)
	return nil
}

// watch maintains the complete copy, and takes over if that is due.
func (s *standby) watch(ctx context.Context) (outcome, error) {
	f, timeout := s.follower, s.timeout()
	if obstacle(f.State) != nil {
		s.silence.reset()
	}
	suspected := s.silence.length >= timeout/2
	if !s.writable || suspected {
		// A store that answers reads and fails writes silences a healthy writer. So the second half of the timeout
		// counts only while writes succeed.
		if err := f.Probe(ctx, s.Logger); err != nil {
			return pollLater, err
		}
		s.writable = true
		s.silence.noteWrite(time.Now(), timeout)
	}
	stopped := (f.Closed || f.Beat.Paused) && obstacle(f.State) == nil
	asked := f.Beat.Failure != "" && !stopped && obstacle(f.State) == nil
	if err := s.replica.settle(ctx, suspected || stopped || asked); err != nil {
		return pollLater, err
	}
	if asked && s.replica.verify() {
		s.Logger.Info("offering to take over", "writer", f.Claim.Source, "failure", f.Beat.Failure)
		return pollLater, f.Offer(ctx)
	}
	if !stopped && s.silence.length < timeout {
		s.replica.scrub()
		return pollLater, nil
	}
	if !s.replica.verify() {
		return pollAtOnce, nil
	}
	s.surveyed = time.Time{}
	seq := f.Seq
	if alive, _, err := s.poll(ctx); alive && !f.Beat.Paused || err != nil || f.Seq != seq || len(f.Changed) > 0 {
		return pollAtOnce, err
	}
	if s.Restore.Moved() {
		return pollAtOnce, nil
	}
	switch {
	case f.Closed:
		s.Logger.Info("taking over, because the writer has stopped", "writer", f.Claim.Source)
	case stopped:
		condition.Notice.Warn(s.Logger, "taking over, because the writer's disk has failed", "writer", f.Claim.Source)
	default:
		condition.Notice.Warn(s.Logger, "taking over, because the writer is silent", "writer", f.Claim.Source, "for", s.silence.length.Round(time.Millisecond))
	}
	if err := f.Complete(s.Restore); err != nil {
		s.replica = nil
		return pollLater, errors.Join(err, s.Restore.Close())
	}
	return s.open(f.Copy())
}

// open tries to become the writer. followed is as in backup.Heartbeat.
func (s *standby) open(followed *backup.State) (outcome, error) {
	h := &backup.Heartbeat{Interval: (s.Timeout / backup.MissedHeartbeats).Truncate(time.Millisecond), Followed: followed}
	h.Relieves = followed != nil && s.follower.Beat.Paused
	err := s.Open(h)
	if err == nil {
		return opened, nil
	}
	h.Stop()
	lost := errors.Is(err, backup.ErrTakenOver)
	if !lost && (!h.StoreFailed() || errors.Is(err, remote.ErrRefused)) {
		return pollLater, fatal{err}
	}
	if h.Claimed.Load() { // the directory has been open, and may have changed anywhere
		s.replica = nil
	} else if s.replica != nil {
		s.replica.distrust(".")
		if err := s.Restore.Reopen(); err != nil {
			return pollLater, fatal{err}
		}
		if err := s.follower.Tie(s.Restore); err != nil {
			return pollLater, fatal{err}
		}
	}
	if lost && followed != nil {
		s.Logger.Info("another server has claimed the store first")
		s.silence.reset()
		return pollLater, nil
	}
	return pollLater, err
}

// report publishes the status, and logs a change of the obstacle. err is the error of the last step.
func (s *standby) report(err error) {
	if err == nil && s.replica != nil {
		err = obstacle(s.follower.State)
	}
	switch {
	case err != nil && time.Since(s.warned) > warnInterval:
		s.warned = time.Now()
		condition.Covered.Warn(s.Logger, "this standby would not take over", "cause", err)
	case err == nil && s.status.Current.IsZero():
		err = errCopying
	case err == nil && (!s.warned.IsZero() || s.status.Err == errCopying):
		s.warned = time.Time{}
		s.Logger.Info("this standby is ready to take over", "lag", time.Since(s.status.Current).Round(time.Millisecond))
	}
	s.status.Err, s.status.Silence, s.status.DownloadedBytes = err, s.silence.length, s.follower.Downloaded()
	s.Report(s.status)
}
