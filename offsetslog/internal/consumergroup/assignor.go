package consumergroup

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
)

// The server-side assignors. The names are the same as in Kafka.
const (
	// Uniform balances the number of partitions per member, and tries to leave partitions where they
	// are.
	Uniform = "uniform"
	// Range assigns contiguous ranges of partitions. If topics have equal partition counts, a member
	// gets the same partition numbers in each topic.
	Range = "range"
)

// Assignor returns the assignor that most members ask for. The default is Uniform.
func (g *Group) Assignor() string {
	votes := map[string]int{}
	for _, m := range g.Members {
		votes[m.Assignor]++
	}
	if votes[Range] > votes[Uniform] {
		return Range
	}
	return Uniform
}

// share holds the partitions assigned to one member while an assignment is computed.
type share struct {
	*Member
	held     map[*offer][]int32
	load     int
	place    int  // index in Group.Sorted
	spent    bool // the member has nothing more to give away in the current call of level()
	rankings []*ranking
}

// offer is a topic to be assigned, together with its subscribers (the field `takers`).
type offer struct {
	Topic
	takers   []*share
	emptiest *ranking // the subscribers; the subscriber with the fewest partitions is first
}

func (s *share) give(o *offer, n int32) {
	s.held[o] = append(s.held[o], n)
	s.load++
	s.rerank()
}

func (s *share) takeBack(o *offer) int32 {
	held := s.held[o]
	s.held[o] = held[:len(held)-1]
	if len(held) == 1 {
		delete(s.held, o)
	}
	s.load--
	s.rerank()
	return held[len(held)-1]
}

func byLoad(a, b *share) int { return cmp.Compare(a.load, b.load) }

// assign computes each member's target assignment. It is idempotent: if the members already have these
// targets, it returns the same targets.
func (g *Group) assign() map[string]Set {
	shares, offers := g.offers()
	if g.Assignor() == Range {
		assignRanges(offers)
	} else {
		rankTakers(offers)
		keepOrDeal(shares, offers)
		for fullest := newRanking(shares, donorKey); level(shares, fullest); {
		}
	}
	targets := make(map[string]Set, len(shares))
	for _, s := range shares {
		targets[s.ID] = make(Set, s.load)
		for o, held := range s.held {
			for _, n := range held {
				targets[s.ID][Partition{o.ID, n}] = 0
			}
		}
	}
	return targets
}

// offers returns an empty share for each member and an offer for each subscribed topic. Topics with
// the fewest subscribers come first, because their partitions have the fewest possible owners.
func (g *Group) offers() (shares []*share, offers []*offer) {
	byName := map[string]*offer{}
	for _, m := range g.Sorted() {
		s := &share{Member: m, held: map[*offer][]int32{}, place: len(shares)}
		shares = append(shares, s)
		for _, name := range g.subscription(m) {
			if byName[name] == nil {
				byName[name] = &offer{Topic: g.topics[name]}
			}
			byName[name].takers = append(byName[name].takers, s)
		}
	}
	return shares, slices.SortedFunc(maps.Values(byName), func(a, b *offer) int {
		return cmp.Or(cmp.Compare(len(a.takers), len(b.takers)), cmp.Compare(a.Name, b.Name))
	})
}

func assignRanges(offers []*offer) {
	for _, o := range offers {
		for n := range o.Partitions {
			o.takers[int64(n)*int64(len(o.takers))/int64(o.Partitions)].give(o, n)
		}
	}
}

// rankTakers ranks the subscribers of each topic by their number of partitions. Topics with the same
// subscribers share a ranking, so most groups need only one ranking.
func rankTakers(offers []*offer) {
	rankings := map[string]*ranking{}
	for _, o := range offers {
		var places []byte
		for _, s := range o.takers {
			places = binary.AppendUvarint(places, uint64(s.place))
		}
		o.emptiest = rankings[string(places)]
		if o.emptiest == nil {
			o.emptiest = newRanking(o.takers, func(s *share) int { return s.load })
			rankings[string(places)] = o.emptiest
		}
	}
}

// keepOrDeal makes the initial assignment. A partition that is already in a member's target stays with
// that member, if the member still subscribes to the topic. Every other partition goes to the
// subscriber with the fewest partitions.
func keepOrDeal(shares []*share, offers []*offer) {
	owners := map[Partition]*share{}
	for _, s := range shares {
		for p := range s.Target {
			owners[p] = s
		}
	}
	rest := map[*offer][]int32{}
	for _, o := range offers {
		for n := range o.Partitions {
			if s := owners[Partition{o.ID, n}]; s != nil && o.emptiest.has(s) {
				s.give(o, n)
			} else {
				rest[o] = append(rest[o], n)
			}
		}
	}
	for _, o := range offers {
		for _, n := range rest[o] {
			o.emptiest.first().give(o, n)
		}
	}
}

// donorKey is the sort key for choosing the member that gives up a partition. The member with the most
// partitions comes first, and members marked `spent` come last.
func donorKey(s *share) int {
	if s.spent {
		return 1
	}
	return -s.load
}

// level moves partitions from the most loaded members to members that have at least two partitions
// fewer. It reports whether it moved any partition, because one move can make further moves possible.
func level(shares []*share, fullest *ranking) (moved bool) {
	for from := fullest.first(); !from.spent; from = fullest.first() {
		if o, to := from.bestMove(); to != nil {
			to.give(o, from.takeBack(o))
			moved = true
		} else {
			from.spent = true
			from.rerank()
		}
	}
	for _, s := range shares {
		s.spent = false
		s.rerank()
	}
	return moved
}

// bestMove finds the least loaded member that can take a partition from s. On a tie it picks the topic
// in which s holds the most partitions, so that each topic is also spread across the members.
func (s *share) bestMove() (best *offer, to *share) {
	most := 0
	for o, held := range s.held {
		taker := o.emptiest.first()
		if taker.load+2 > s.load {
			continue
		}
		if to == nil || cmp.Or(byLoad(taker, to), most-len(held), cmp.Compare(o.Name, best.Name)) < 0 {
			best, to, most = o, taker, len(held)
		}
	}
	return best, to
}
