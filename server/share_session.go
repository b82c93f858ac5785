package server

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/seglog/seglog/server/internal/limit"
	"github.com/seglog/seglog/share"
)

// The session epochs with which a client opens and closes a share session.
const openSession, closeSession = 0, -1

// shareSessions has a session for each member of a share group that fetches. A member can use its session
// on any connection, but the session ends with the connection that has opened it.
type shareSessions struct {
	mu  sync.Mutex
	all map[shareMember]*shareSession
}

type shareMember struct{ group, member string }

// shareSession remembers what a member reads, so that its requests name only what changes.
type shareSession struct {
	shareMember
	owner *conn
	// ctx ends with the session, which ends a waiting fetch.
	ctx    context.Context
	cancel context.CancelFunc

	// These are guarded by shareSessions.mu.
	epoch      int32 // of the next request
	partitions []share.Partition
	memory     limit.Lease
}

// sessionPartitionBytes is about what a partition of a session takes.
const sessionPartitionBytes = 32

var errNoShareSession = refuse(shareSessionNotFound, "the member has no share session")

// shareSession returns the session of a request, and counts the request. A session that replaces another
// takes over the records that the member holds.
func (c *conn) shareSession(who shareMember, epoch int32) (*shareSession, error) {
	t := &c.shareSessions
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.all[who]
	switch most := c.opts.Limits.ShareSessions; {
	case epoch == openSession && s == nil && len(t.all) >= most:
		return nil, refuse(shareSessionLimit, "the server is limited to %d share sessions (group.share.max.share.sessions)", most)
	case epoch == openSession:
		t.dropLocked(s)
		s = &shareSession{shareMember: who, owner: c, memory: c.usage.sessions.Lease()}
		s.ctx, s.cancel = context.WithCancel(c.ctx)
		t.all[who], c.opensShares = s, true
	case s == nil:
		return nil, errNoShareSession
	case epoch != closeSession && epoch != s.epoch:
		return nil, refuse(invalidShareSessionEpoch, "the epoch of the share session is %d, not %d", s.epoch, epoch)
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	return s, nil
}

// dropLocked reports whether s, which may be nil, was its member's session.
func (t *shareSessions) dropLocked(s *shareSession) bool {
	if s == nil || t.all[s.shareMember] != s {
		return false
	}
	delete(t.all, s.shareMember)
	s.cancel()
	s.memory.Release()
	return true
}

// update adds and removes partitions. It returns all of them, from another one on in each request, so that
// the limits of a response starve none.
func (t *shareSessions) update(s *shareSession, added, forgotten []share.Partition) ([]share.Partition, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[s.shareMember] != s {
		return nil, errNoShareSession
	}
	if len(added)+len(forgotten) > 0 {
		skip := once[share.Partition]{}
		for _, p := range forgotten {
			skip[p] = true
		}
		s.partitions = slices.Clone(slices.DeleteFunc(append(s.partitions, added...), skip.repeats))
		if s.memory.Release(); len(s.partitions) > maxSessionPartitions || !s.memory.Borrow(len(s.group)+len(s.member)+cap(s.partitions)*sessionPartitionBytes) {
			t.dropLocked(s)
			return nil, refuse(shareSessionLimit, "there is no memory for a share session of %d partitions (queued.max.request.bytes)", len(s.partitions))
		}
	}
	first := int(s.epoch) % max(len(s.partitions), 1)
	return slices.Concat(s.partitions[first:], s.partitions[:first]), nil
}

// endShareSession makes the member's records available to others.
func (s *Server) endShareSession(session *shareSession) {
	s.shareSessions.mu.Lock()
	current := s.shareSessions.dropLocked(session)
	s.shareSessions.mu.Unlock()
	// A stopping server has interrupted its clients, so their deliveries must not count.
	if current && s.running.Err() == nil {
		s.shares.ReleaseAll(session.group, session.member)
	}
}

// endShareSessions ends the sessions that the connection has opened.
func (c *conn) endShareSessions() {
	if !c.opensShares {
		return
	}
	var own []*shareSession
	c.shareSessions.mu.Lock()
	for _, s := range c.shareSessions.all {
		if s.owner == c {
			own = append(own, s)
		}
	}
	c.shareSessions.mu.Unlock()
	for _, s := range own {
		c.endShareSession(s)
	}
}
