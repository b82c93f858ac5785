package offsetslog

import (
	"sync"
	"time"
)

// This file keeps the offsets of a consumer that was killed while it was idle. Such a consumer skips its commits, so
// their timestamps do not show how long it ran. The directory records its group instead.

// stillRunning is the recorded value of a group whose consumer has not been closed.
const stillRunning = -1

// idleGroups is the Store's part of topicfile.Remembered.IdleGroups.
type idleGroups struct {
	// ended has the first start after the kill of each group's consumer. It does not change after Open.
	ended map[string]int64

	mu      sync.Mutex      // taken before a partition's lock
	running map[string]bool // the groups that are recorded as stillRunning
}

// loadIdleGroups records that the consumers of the previous run have ended by now.
func (s *Store) loadIdleGroups() {
	s.idle.ended, s.idle.running = map[string]int64{}, map[string]bool{}
	for group, ended := range s.dir.GroupPositions().Idle() {
		if ended == stillRunning {
			ended = time.Now().UnixMilli()
		}
		s.idle.ended[group] = ended
	}
	if len(s.idle.ended) > 0 {
		_ = s.dir.GroupPositions().SetIdle(s.idle.ended) // otherwise the next start counts from its own time
	}
}

// SkipCommit is a hook for package consumer, which calls it before it omits a commit of unchanged offsets. If the
// process ends during the group's HoldOffsets, the age of its offsets then counts from the next Open. After an error,
// the commit must be written.
func (s *Store) SkipCommit(group string) error {
	s.idle.mu.Lock()
	defer s.idle.mu.Unlock()
	if s.dir == nil || s.idle.running[group] || !s.isHeld(group) {
		return nil
	}
	if err := s.dir.GroupPositions().SetIdle(map[string]int64{group: stillRunning}); err != nil {
		return err
	}
	s.idle.running[group] = true
	return nil
}

// endIdle follows the release of a hold. The consumer has committed before it, unless the Store was closed first.
func (s *Store) endIdle(group string) {
	s.idle.mu.Lock()
	defer s.idle.mu.Unlock()
	if s.idle.running[group] && !s.isHeld(group) && !s.Closed() {
		delete(s.idle.running, group)
		_ = s.dir.GroupPositions().SetIdle(map[string]int64{group: s.idle.ended[group]}) // an entry that stays only delays the expiry
	}
}

func (s *Store) isHeld(group string) bool {
	p := s.partitions[PartitionFor(group, s.Partitions())]
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.mu.held[group] > 0
}

// mayHaveRunWithin reports whether a killed consumer of the group may have been running in the given time before now.
func (s *Store) mayHaveRunWithin(group string, span time.Duration, now int64) bool {
	ended, killed := s.idle.ended[group]
	return killed && now-ended < span.Milliseconds()
}

// forgetIdleGroups removes the entries of the groups that are gone. All partitions must be loaded.
func (s *Store) forgetIdleGroups() {
	s.idle.mu.Lock()
	defer s.idle.mu.Unlock()
	gone := map[string]int64{}
	for group := range s.idle.ended {
		p := s.partitions[PartitionFor(group, s.Partitions())]
		p.mu.RLock()
		if p.mu.groups[group] == nil && !s.idle.running[group] {
			gone[group] = 0
		}
		p.mu.RUnlock()
	}
	if len(gone) > 0 {
		_ = s.dir.GroupPositions().SetIdle(gone) // the next round tries again
	}
}
