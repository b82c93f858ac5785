package server

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The session epochs with which a client asks for a new session, or for none.
	newSession, noSession = 0, -1

	maxSessionPartitions = 100_000
)

// fetchSession remembers what a client reads, so that requests and responses name only
// what changed (KIP-227). It belongs to the connection, and so needs neither locks nor
// eviction. A client that reconnects is told to start a new one.
type fetchSession struct {
	id, epoch int32 // id is 0 without a session; epoch is that of the next request
	byID      bool
	parts     []fetchPartition
	index     map[fetchKey]int
	served    []fetchPartition // scratch space of sent
}

// planFetch finds the partitions that the request means.
func (c *conn) planFetch() fetchResponse {
	f := &c.fetcher
	req, s := &f.req, &f.session
	switch {
	case req.SessionEpoch == noSession:
		if req.SessionID == s.id {
			*s = fetchSession{}
		}
		return fetchResponse{parts: f.single.only(req)}
	case req.SessionEpoch == newSession:
		*s = fetchSession{id: max(1, c.sessionIDs.Add(1)&math.MaxInt32), byID: req.Version >= 13, index: map[fetchKey]int{}}
	case s.id == 0 || req.SessionID != s.id || len(s.parts) > maxSessionPartitions:
		return fetchResponse{code: fetchSessionIDNotFound}
	case req.SessionEpoch != s.epoch:
		return fetchResponse{code: invalidFetchSessionEpoch}
	case s.byID != (req.Version >= 13):
		return fetchResponse{code: fetchSessionTopicIDError}
	}
	s.epoch = max(1, s.epoch+1) // wraps to 1
	eachWanted(req, s.update)
	if s.forget(req.ForgottenTopics); len(s.parts) == 0 && req.SessionEpoch != newSession {
		*s = fetchSession{}
	}
	return fetchResponse{sessionID: s.id, parts: s.parts}
}

func eachWanted(req *kmsg.FetchRequest, do func(fetchPartition)) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			do(fetchPartition{
				fetchKey: fetchKey{fetchTopic{t.Topic, t.TopicID}, p.Partition},
				offset:   p.FetchOffset, epoch: p.CurrentLeaderEpoch, lastEpoch: p.LastFetchedEpoch, maxBytes: p.PartitionMaxBytes, told: noBounds,
			})
		}
	}
}

// only replaces the partitions with those of req. Of a repeated one, the last entry counts.
func (s *fetchSession) only(req *kmsg.FetchRequest) []fetchPartition {
	if s.index == nil {
		s.index = map[fetchKey]int{}
	}
	s.parts = s.parts[:0]
	eachWanted(req, s.update)
	clear(s.index)
	return s.parts
}

func (s *fetchSession) update(p fetchPartition) {
	if i, ok := s.index[p.fetchKey]; ok {
		p.told = s.parts[i].told
		s.parts[i] = p
		return
	}
	s.index[p.fetchKey] = len(s.parts)
	s.parts = append(s.parts, p)
}

func (s *fetchSession) forget(topics []kmsg.FetchRequestForgottenTopic) {
	if len(topics) == 0 {
		return
	}
	for _, t := range topics {
		for _, n := range t.Partitions {
			delete(s.index, fetchKey{fetchTopic{t.Topic, t.TopicID}, n})
		}
	}
	s.parts = slices.DeleteFunc(s.parts, func(p fetchPartition) bool {
		_, kept := s.index[p.fetchKey]
		return !kept
	})
	s.reindex()
}

// sent notes what the client knows now. Partitions that had records move to the end, so
// that the limit of a response starves none of the others.
func (s *fetchSession) sent() {
	idle, served := s.parts[:0], s.served[:0]
	for _, p := range s.parts {
		p.told = p.bounds
		if p.size() > 0 {
			served = append(served, p)
		} else {
			idle = append(idle, p)
		}
	}
	s.parts, s.served = append(idle, served...), served
	if len(idle) > 0 && len(served) > 0 {
		s.reindex()
	}
	clear(served)
}

func (s *fetchSession) reindex() {
	for i := range s.parts {
		s.index[s.parts[i].fetchKey] = i
	}
}
