package offsetslog

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog"
)

// GroupType is the protocol of a group, with the names Kafka shows (GroupType.java).
type GroupType int8

// The types of groups.
const (
	ClassicGroup  GroupType = iota // uses JoinGroup and SyncGroup, or only commits offsets
	ConsumerGroup                  // the consumer protocol of KIP-848
	ShareGroup                     // the share protocol of KIP-932
	StreamsGroup                   // the streams protocol of KIP-1071
)

func (t GroupType) String() string {
	return [...]string{"Classic", "Consumer", "Share", "Streams"}[t]
}

// GroupListing is the summary of a group.
type GroupListing struct {
	Group string
	// State is Empty for a group that never had members. For a group that the Store does not
	// coordinate, State is Stable if the group has members, and Empty otherwise. While HoldOffsets holds a
	// group without members, it is Stable, and the readers of MarkAssigned count as its members.
	State State
	Type  GroupType
	// ProtocolType is "consumer" for consumers, and "" for a group that never had
	// members.
	ProtocolType string
	// MemberCount is the number of members. Offsets is the number of partitions that have a committed
	// offset.
	MemberCount, Offsets int
}

// Groups lists all groups, sorted by name. It loads every partition. If a partition fails to load,
// Groups returns the groups of the other partitions together with the error. Groups that
// Options.Authorize rejects are omitted.
func (s *Store) Groups(ctx context.Context) ([]GroupListing, error) {
	var all []GroupListing
	err := s.each(ctx, func(p *partition) error {
		p.mu.RLock()
		defer p.mu.RUnlock()
		for _, g := range p.mu.groups {
			l, _ := p.listingLocked(g)
			all = append(all, l)
		}
		return nil
	})
	if s.opts.Authorize != nil {
		all = slices.DeleteFunc(all, func(g GroupListing) bool { return s.opts.Authorize(Describe, g.Group) != nil })
	}
	slices.SortFunc(all, func(a, b GroupListing) int { return cmp.Compare(a.Group, b.Group) })
	return all, err
}

func (g *group) listing() GroupListing {
	l := GroupListing{Group: g.id, Offsets: g.offsets.len(), State: g.state()}
	if g.modern != nil {
		l.Type, l.MemberCount = g.modern.kind(), len(g.modern.members)
		l.ProtocolType = [...]string{"", ConsumerProtocol, "share", "streams"}[l.Type]
	}
	if g.classic != nil {
		l.ProtocolType, l.MemberCount = g.classic.protocolType, l.MemberCount+len(g.classic.members)
	}
	return l
}

func (g *group) state() State {
	switch {
	case g.consumer() != nil:
		return consumerState(g.consumer())
	case g.modern != nil && len(g.modern.members) > 0:
		return Stable
	case g.classic != nil:
		return g.classic.state
	default:
		return Empty
	}
}

// GroupDescription is a group with its members.
type GroupDescription struct {
	GroupListing
	Generation int32
	// Protocol is the selected assignor. Leader is the id of the member that computes the assignment.
	Protocol, Leader string
	Members          []MemberDescription
	// TargetEpoch is set for a ConsumerGroup. It is the group epoch (Generation) for which the target
	// assignment was computed.
	TargetEpoch int32
}

// MemberDescription is a member of a group. If the Store does not coordinate the group,
// only the id is known.
type MemberDescription struct {
	ID, InstanceID, ClientID, ClientHost string
	// Topics are the member's subscribed topics, and Partitions are its assigned partitions. Either
	// may be incomplete if the member's data cannot be decoded.
	Topics     []string
	Partitions []TopicPartition
	// Metadata and Assignment are the subscription and the assignment in encoded form, as the member
	// and the leader sent them.
	Metadata, Assignment []byte

	// The remaining fields are set only in a ConsumerGroup, and Epoch and Rack also in a ShareGroup. Target is the member's target assignment.
	// Classic is true if the member uses JoinGroup.
	Epoch         int32
	Rack, Pattern string
	Target        []TopicPartition
	Classic       bool
}

// DescribeGroup describes a group. It returns ErrGroupNotFound if the group does not exist.
func (s *Store) DescribeGroup(ctx context.Context, group string) (GroupDescription, error) {
	p, err := s.group(ctx, Describe, group)
	if err != nil {
		return GroupDescription{}, err
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	g := p.mu.groups[group]
	if g == nil {
		return GroupDescription{}, ErrGroupNotFound
	}
	l, readers := p.listingLocked(g)
	d := GroupDescription{GroupListing: l}
	if readers {
		d.Members = p.describeReadersLocked(group)
	}
	if c := g.consumer(); c != nil {
		s.describeConsumer(c, &d)
	} else if g.share() != nil && s.opts.Topics != nil {
		s.describeShare(g, &d)
	} else if g.modern != nil {
		for id := range g.modern.members {
			d.Members = append(d.Members, MemberDescription{ID: id})
		}
	}
	if c := g.classic; c != nil {
		d.Generation, d.Protocol, d.Leader = c.generation, orEmpty(c.protocol), c.leader
		for _, m := range c.members {
			d.Members = append(d.Members, m.description(d.Protocol))
		}
	}
	slices.SortFunc(d.Members, func(a, b MemberDescription) int { return cmp.Compare(a.ID, b.ID) })
	return d, nil
}

func (m *member) description(protocol string) MemberDescription {
	d := MemberDescription{ID: m.id, InstanceID: m.instanceID, ClientID: m.clientID, ClientHost: m.clientHost}
	d.Metadata, d.Assignment = slices.Clone(m.metadata(protocol)), slices.Clone(m.assignment)
	d.Topics, _ = subscribedTopics(m.metadata(protocol)) // on an error, keep the topics decoded so far
	if a, err := ParseAssignment(m.assignment); err == nil {
		d.Partitions = a.Partitions
	}
	return d
}

// Lag says how far a group is behind the end of a partition.
type Lag struct {
	TopicPartition
	// Committed is the committed offset. Its Offset field is -1 if nothing is committed.
	Committed
	// Start is the log start offset, and End is the high watermark. Both are -1 if Err is not nil.
	Start, End int64
	// Lag is the number of offsets left to read, not counting offsets below the log start. It is -1 if
	// unknown, for example if the committed offset is negative, and is otherwise >= 0.
	Lag int64
	// OutOfRange means that the committed offset is below Start or above End. It can be above End if
	// the log was truncated or recreated. A consumer would then reset its position according to
	// auto.offset.reset.
	OutOfRange bool
	// Err is ErrUnknownPartition or the error from opening the log, or nil.
	Err error
}

// Lags lists a group's committed offsets, and the distance from each offset to the end of its log. The
// list is empty if the group does not exist.
func (s *Store) Lags(ctx context.Context, group string) ([]Lag, error) {
	fetched, err := s.Fetch(ctx, FetchRequest{Group: group})
	if err != nil {
		return nil, err
	}
	lags := make([]Lag, len(fetched))
	for i, f := range fetched {
		lags[i], _ = s.lagOf(f)
	}
	return lags, nil
}

// lagOf also returns the partition's log, unless the lag has an error.
func (s *Store) lagOf(f Fetched) (Lag, *seglog.Log) {
	log, err := s.data(f.TopicPartition)
	l := Lag{TopicPartition: f.TopicPartition, Committed: f.Committed, Start: -1, End: -1, Lag: -1, Err: err}
	if err == nil {
		l.Measure(log.Offsets().Start, log.HighWatermark())
	}
	return l, log
}

// Measure sets Start and End, and computes Lag and OutOfRange from them and from the committed offset.
func (l *Lag) Measure(start, end int64) {
	l.Start, l.End, l.Lag, l.OutOfRange = start, end, -1, false
	if l.Offset >= 0 {
		l.Lag = max(l.End-max(l.Offset, l.Start), 0)
		l.OutOfRange = l.Offset < l.Start || l.Offset > l.End
	}
}

// data returns the log of tp, a partition for which offsets are committed.
func (s *Store) data(tp TopicPartition) (*seglog.Log, error) {
	log, err := s.logs.Partition(tp.Topic, tp.Partition)
	if errors.Is(err, seglog.ErrNoPartition) {
		return nil, ErrUnknownPartition
	}
	return log, err
}
