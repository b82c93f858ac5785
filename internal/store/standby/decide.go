package standby

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seglog/seglog/internal/store/backup"
)

// situation is what a standby finds at its start.
type situation struct {
	backup.Relation
	position backup.Position

	empty  bool // the directory has none of seglog's files
	marked bool // it has seglog.restoring
	synced bool // it has seglog.synced

	history   string // of the store; "" if the store is empty
	singleLog bool   // the store holds one log
	overdue   bool   // its writer has stopped, or has missed a heartbeat
}

// action is what a standby does with its directory.
type action int

const (
	refuse       action = iota
	refuseCopy          // the directory is a copy of another history
	wait                // decide again after the next poll
	unmark              // remove seglog.restoring, and decide again
	beginHistory        // open it as the first writer of the store
	openAsItIs          // open it; the claim decides whether it may continue the history
	openRestored        // likewise, but never follow, which would undo the operator's restore
	follow              // make it a copy, unless it has more than the store
)

var (
	errOtherStore = fmt.Errorf("%w: this directory belongs to a history that the store does not hold, and would become "+
		"a second writer; check the store's URL, or to move to this store, run logtool init, stop all servers, "+
		"and start this one once not as a standby", backup.ErrInvalid)
	errSingleLog = fmt.Errorf("%w: it holds one log, and not a log directory", backup.ErrInvalid)
	errOnlyCopy  = fmt.Errorf("%w: this directory has acknowledged writes without waiting for the store, so it may have "+
		"the only copy of some; move it away, and start the standby on an empty directory", backup.ErrTakenOver)
)

// decide returns an error with the action `refuse`.
func decide(s situation) (action, error) {
	elsewhere := s.Others && !s.Tied
	switch {
	case s.marked && !s.empty && (s.history == "" || elsewhere):
		return refuseCopy, nil
	case s.marked && s.history == "":
		return unmark, nil
	case s.synced && elsewhere:
		return refuse, errOtherStore
	case s.history == "":
		return beginHistory, nil
	case s.singleLog:
		return refuse, errSingleLog
	case s.marked:
		return follow, nil
	case s.Earlier:
		return openRestored, nil
	case s.Owns && !s.overdue: // the directory may be a clone of one whose writer runs
		return wait, nil
	case s.Owns:
		return openAsItIs, nil
	case s.empty:
		return follow, nil
	case !s.Tied:
		return openAsItIs, nil
	case !s.synced, s.position.Unlinked, s.Others && s.position.History != s.history:
		return refuse, errOnlyCopy
	}
	return follow, nil
}

// obstacle returns the reason why no standby may continue a history from the state s, or nil.
func obstacle(s *backup.State) error {
	switch lacking := s.Lacking(); {
	case s.Time.IsZero():
		return errors.New("the writer has not finished its first upload")
	case s.Async:
		return errors.New("the writer acknowledges writes before the store has them, so a takeover could lose some")
	case s.Claim.HeartbeatMillis <= 0:
		return errors.New("the writer sends no heartbeats, because it was not started as a standby")
	case s.Claim.Earlier:
		return errors.New("the writer was restored to an earlier time, and has not shipped that state yet")
	case s.Claim.Ahead:
		return errors.New("the writer's directory has changes that the store lacks, and has not shipped them yet")
	case len(lacking) > 0:
		return fmt.Errorf("the writer cannot ship some partitions, which may have records that were acknowledged "+
			"without the store: %.300s", strings.Join(lacking, ", "))
	case s.Held:
		return errors.New("the writer was stopped without a takeover; start it again")
	}
	return nil
}
