package crashfs

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
)

// State is one possible content of the disk after a power loss.
type State struct {
	// N is the sequence number of the state within one call to States, starting at 1.
	N int

	image   *FS      // a snapshot of the file system taken by States; never modified
	choices []choice // one choice for each pending change of the snapshot
	limit   int
	seed    uint64
}

// States returns up to `limit` distinct states that the disk could be in if the power failed now.
// Later changes to f do not affect the states.
//
// If the possible states fit within the limit, States returns all of them, with each torn write
// keeping a prefix, a suffix, or everything except one sector or page. Otherwise States returns a
// sample, which is determined by the seed and the history of f. The sample starts with the state in
// which every unsynced operation is lost, and the state in which every one survives. Up to three
// quarters of the limit is then filled with these edge cases:
//
//   - the operations survive up to a given operation;
//   - all operations survive except one;
//   - only one name operation, or only one change to file content, survives;
//   - the last write to a file is torn, at each possible position.
//
// The remaining states are random, and may keep any subset of the sectors of a write.
//
// States share the pages of their files, so a state needs little memory beyond its directory entries
// and unsynced bytes. States may be used concurrently.
func (f *FS) States(limit int, seed uint64) iter.Seq[State] {
	image := f.Kill()
	return func(yield func(State) bool) {
		s := &sampler{
			State: State{image: image, limit: limit, seed: seed},
			yield: yield,
			seen:  map[string]bool{},
			rand:  rand.New(rand.NewPCG(seed, 0)),
		}
		if s.combinations() <= uint64(max(limit, 0)) {
			s.enumerate()
		} else {
			s.sample()
		}
	}
}

// FS returns a new file system whose disk is in state s. Nothing in it is open, mapped, locked or
// unsynced. It has the same Options as the original file system.
func (s State) FS() *FS {
	options := s.image.options
	g := blank(options)
	v := sketch(s.image.mu.root)
	for i, c := range s.image.mu.pending {
		if c.isName() && s.choices[i] != lost {
			c.apply(v)
		}
	}
	built := map[*node]*node{}
	g.mu.root = v.build(s.image.mu.root, built)
	for i, c := range s.image.mu.pending {
		if n := built[c.node]; n != nil && !c.isName() {
			c.keep(&n.content, g.mu.token, s.choices[i])
		}
	}
	for _, n := range built {
		n.stored, n.peak = n.content, n.content.size
		g.mu.used += n.bytes()
	}
	g.mu.token = new(token) // content and stored share pages
	return g
}

// build returns a copy of the durable state of n and of all nodes below n.
func (v view) build(n *node, built map[*node]*node) *node {
	c := &node{mode: n.mode, modified: n.modified, changed: n.changed, linked: true, content: n.stored}
	built[n] = c
	if n.mode.IsDir() {
		c.names = make(map[string]*node, len(v.names(n)))
		for name, below := range v.names(n) {
			c.names[name] = v.build(below, built)
		}
		c.storedNames = maps.Clone(c.names)
	}
	return c
}

// String briefly describes how to reproduce the state and which operations survived.
func (s State) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "crash state %d of States(%d, %d): ", s.N, s.limit, s.seed)
	balance := 0
	for _, ch := range s.choices {
		switch ch {
		case lost:
			balance--
		case whole:
			balance++
		}
	}
	usual, word := lost, "nothing"
	if balance > 0 {
		usual, word = whole, "everything"
	}
	fmt.Fprintf(&text, "of %d unsynced operations %s kept", len(s.choices), word)
	separator := ", but "
	for i, ch := range s.choices {
		if ch != usual {
			text.WriteString(separator + s.image.mu.pending[i].describe(ch))
			separator = "; "
		}
	}
	return text.String()
}

// sampler generates the states for one call to States.
type sampler struct {
	State // the template for the next state; its choices are not set
	yield func(State) bool
	done  bool
	seen  map[string]bool
	rand  *rand.Rand
}

func (s *sampler) changes() []*change { return s.image.mu.pending }

// combinations returns the number of ways to combine the choices of all pending changes. It stops
// counting once the number exceeds 2^31.
func (s *sampler) combinations() uint64 {
	n := uint64(1)
	for _, c := range s.changes() {
		if n *= c.choices(); n > 1<<31 {
			break
		}
	}
	return n
}

// emit yields the state for the given choices, unless the same state was already yielded. It takes
// ownership of the slice.
func (s *sampler) emit(choices []choice) {
	if s.done || s.N >= s.limit {
		s.done = true
		return
	}
	s.settle(choices)
	key := make([]byte, 0, 8*len(choices))
	for _, ch := range choices {
		key = binary.LittleEndian.AppendUint64(key, uint64(ch))
	}
	if s.seen[string(key)] {
		return
	}
	s.seen[string(key)] = true
	s.N++
	state := s.State
	state.choices = choices
	s.done = !s.yield(state)
}

// settle marks every change that has no effect as lost, so that equal states have equal choices. A
// name operation has no effect if it depends on a lost operation. A change to a file's content has no
// effect if the file has no name.
func (s *sampler) settle(choices []choice) {
	v := sketch(s.image.mu.root)
	for i, c := range s.changes() {
		if c.isName() && choices[i] != lost && !c.apply(v) {
			choices[i] = lost
		}
	}
	reached := map[*node]bool{}
	v.reach(s.image.mu.root, reached)
	for i, c := range s.changes() {
		if !c.isName() && !reached[c.node] {
			choices[i] = lost
		}
	}
}

func (v view) reach(n *node, reached map[*node]bool) {
	reached[n] = true
	if n.mode.IsDir() {
		for _, below := range v.names(n) {
			v.reach(below, reached)
		}
	}
}

// enumerate yields every combination of choices, by counting with one digit per change.
func (s *sampler) enumerate() {
	digits := make([]choice, len(s.changes()))
	for !s.done {
		s.emit(append([]choice(nil), digits...))
		i := 0
		for ; i < len(digits); i++ {
			if digits[i]++; uint64(digits[i]) < s.changes()[i].choices() {
				break
			}
			digits[i] = 0
		}
		if i == len(digits) {
			return
		}
	}
}

// sample yields the edge cases and then random states. It makes a bounded number of attempts, so it
// yields fewer states than the limit if most attempts are duplicates.
func (s *sampler) sample() {
	s.emit(s.fill(lost, lost))
	s.emit(s.fill(whole, whole))
	groups := s.extremes()
	for _, group := range groups {
		s.rand.Shuffle(len(group), func(i, j int) { group[i], group[j] = group[j], group[i] })
	}
	// Take one case from each group in turn, so that a large group cannot crowd out the others.
	for i, left := 0, true; left && !s.done && s.N < s.limit/4*3; i++ {
		left = false
		for _, group := range groups {
			if i < len(group) {
				s.emit(s.extreme(group[i]))
				left = true
			}
		}
	}
	for range 4 * s.limit {
		if s.done {
			return
		}
		s.emit(s.random())
	}
}

// fill returns a list that assigns the choice `names` to every name operation and the choice `files`
// to every other change.
func (s *sampler) fill(names, files choice) []choice {
	choices := make([]choice, len(s.changes()))
	for i, c := range s.changes() {
		choices[i] = files
		if c.isName() {
			choices[i] = names
		}
	}
	return choices
}

// extreme describes an edge case. The first upTo changes survive completely. Later changes get the
// choice `names` if they are name operations, and `files` otherwise. As an exception, the change at
// index `except` gets `choice`.
type extreme struct {
	upTo         int
	names, files choice
	except       int // -1 means no exception
	choice       choice
}

func (s *sampler) extreme(e extreme) []choice {
	choices := s.fill(e.names, e.files)
	for i := range e.upTo {
		choices[i] = whole
	}
	if e.except >= 0 {
		choices[e.except] = e.choice
	}
	return choices
}

func (s *sampler) extremes() [][]extreme {
	var upTo, without, alone, torn []extreme
	lastWrite := map[*node]int{}
	for i, c := range s.changes() {
		upTo = append(upTo, extreme{upTo: i, except: -1})
		without = append(without, extreme{names: whole, files: whole, except: i, choice: lost})
		if c.isName() {
			alone = append(alone, extreme{files: whole, except: i, choice: whole})
		} else {
			alone = append(alone, extreme{names: whole, except: i, choice: whole})
		}
		if c.hasBytes() {
			lastWrite[c.node] = i
		}
	}
	for i, c := range s.changes() {
		if c.hasBytes() && lastWrite[c.node] == i {
			for ch := whole + 1; uint64(ch) < c.choices(); ch++ {
				torn = append(torn, extreme{names: whole, files: whole, except: i, choice: ch})
			}
		}
	}
	alone = append(alone, extreme{names: whole, except: -1}, extreme{files: whole, except: -1})
	return [][]extreme{upTo, without, alone, torn}
}

// random returns choices that resemble what a busy disk leaves: nearly all old changes survive, and
// each newer change survives with a probability of 1/8, 4/8 or 7/8.
func (s *sampler) random() []choice {
	choices := make([]choice, len(s.changes()))
	old := s.rand.IntN(2 * (len(choices) + 1)) // about half of the time, no change counts as old
	if old > len(choices) {
		old = 0
	}
	names := s.rand.IntN(4)
	kept := []int{1, 4, 7}[s.rand.IntN(3)]
	for i, c := range s.changes() {
		switch {
		case i < old && s.rand.IntN(16) > 0:
			choices[i] = whole
		case c.isName() && names < 2:
			choices[i] = choice(names)
		case s.rand.IntN(8) < kept:
			choices[i] = s.part(c)
		}
	}
	return choices
}

// part returns a random choice for c that keeps all or part of c.
func (s *sampler) part(c *change) choice {
	n := c.choices()
	if sectors, _ := c.cuts(sectorSize); c.hasBytes() && sectors > 1 && s.rand.IntN(6) == 0 {
		return scattered | choice(s.rand.Uint64()>>1)
	}
	if n > 2 && s.rand.IntN(3) == 0 {
		return 2 + choice(s.rand.Uint64N(n-2))
	}
	return whole
}
