package consumergroup

// ranking is a tournament tree over values of type `share`. It tracks which share has the lowest key. A
// tie goes to the share with the lowest share.place. Updating a key takes O(log n) steps.
type ranking struct {
	tree []*share // node i is the winner of nodes 2i and 2i+1; the second half holds the leaves
	leaf map[*share]int
	key  func(*share) int
}

func newRanking(shares []*share, key func(*share) int) *ranking {
	r := &ranking{append(make([]*share, len(shares)), shares...), make(map[*share]int, len(shares)), key}
	for i := len(shares) - 1; i > 0; i-- {
		r.play(i)
	}
	for i, s := range shares {
		r.leaf[s] = len(shares) + i
		s.rankings = append(s.rankings, r)
	}
	return r
}

func (r *ranking) first() *share { return r.tree[1] }

func (r *ranking) has(s *share) bool { return r.leaf[s] > 0 }

func (r *ranking) play(i int) {
	a, b := r.tree[2*i], r.tree[2*i+1]
	if lead := r.key(a) - r.key(b); lead > 0 || lead == 0 && b.place < a.place {
		a = b
	}
	r.tree[i] = a
}

// rerank updates every ranking that contains s. Call it after the key of s has changed.
func (s *share) rerank() {
	for _, r := range s.rankings {
		for i := r.leaf[s] / 2; i > 0; i /= 2 {
			r.play(i)
		}
	}
}
