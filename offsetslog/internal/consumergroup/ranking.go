package consumergroup

// ranking is a tournament among shares. It knows the one with the lowest key, and the
// earliest among equals. A change of a key costs log n steps.
type ranking struct {
	tree []*share // node i has the better of nodes 2i and 2i+1; the second half is all shares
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

// rerank follows a change of the share's keys.
func (s *share) rerank() {
	for _, r := range s.rankings {
		for i := r.leaf[s] / 2; i > 0; i /= 2 {
			r.play(i)
		}
	}
}
