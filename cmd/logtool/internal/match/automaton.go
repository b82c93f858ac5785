package match

import (
	"encoding/binary"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// expression is a regular expression with a deterministic automaton. Package regexp has none, and takes ten times as long
// to tell whether a text has a match. The automaton runs the same program, and builds each transition when a text first
// needs it. It cannot tell where a match is.
type expression struct {
	*regexp.Regexp
	prog     *syntax.Prog
	anchored bool           // a match begins at the start of the text
	tests    syntax.EmptyOp // the conditions that the program has, such as \b

	// The program treats all characters of a class alike. bounds has the first character of each class.
	bounds []rune
	ascii  [utf8.RuneSelf]uint8 // the class of each character

	// table has a row for each state. It has a transition for each class, and one for the end of the text. A transition
	// is the position of a row, or a verdict.
	table  []int32
	states []state
	rows   map[state]int32
	room   int // bytes left for new states
}

// state is what the automaton knows between two characters.
type state struct {
	before  rune   // -1 at the start, or else a character that \b, ^ and $ treat like the last one
	pending string // the instructions that follow the last character, as ascending varints
}

const (
	unbuilt = -1 - iota
	matched
	failed
	undecided // there is no room for the next state
)

const (
	// automatonBytes limits the memory of an automaton, whose number of states can be exponential.
	automatonBytes = 2 << 20
	stateOverhead  = 100
)

// newExpression needs an expression that regexp.Compile has returned.
func newExpression(re *regexp.Regexp) *expression {
	e := &expression{Regexp: re, rows: map[state]int32{}, room: automatonBytes}
	tree, err := syntax.Parse(re.String(), syntax.Perl)
	if err == nil {
		e.prog, err = syntax.Compile(tree.Simplify())
	}
	if err != nil || slices.ContainsFunc(e.prog.Inst, isSurrogate) {
		return e
	}
	e.anchored = e.prog.StartCond()&syntax.EmptyBeginText != 0
	for _, in := range e.prog.Inst {
		if in.Op == syntax.InstEmptyWidth {
			e.tests |= syntax.EmptyOp(in.Arg)
		}
	}
	e.findClasses()
	e.row(state{before: -1})
	return e
}

// isSurrogate reports a literal that no text has. Package regexp takes it for U+FFFD in a prefix, but nowhere else.
func isSurrogate(in syntax.Inst) bool { return len(in.Rune) == 1 && utf16.IsSurrogate(in.Rune[0]) }

func (e *expression) findClasses() {
	bounds := map[rune]bool{0: true}
	addRanges := func(pairs ...rune) {
		for i := 0; i < len(pairs); i += 2 {
			bounds[pairs[i]], bounds[pairs[i+1]+1] = true, true
		}
	}
	addRanges('\n', '\n', '0', '9', 'A', 'Z', '_', '_', 'a', 'z') // for \b, ^ and $
	seen := map[*rune]bool{}                                      // the copies of a repetition share their ranges
	for _, in := range e.prog.Inst {
		switch {
		case len(in.Rune) == 1:
			addRanges(in.Rune[0], in.Rune[0])
			for r := unicode.SimpleFold(in.Rune[0]); r != in.Rune[0]; r = unicode.SimpleFold(r) {
				addRanges(r, r)
			}
		case len(in.Rune) > 1 && !seen[&in.Rune[0]]:
			seen[&in.Rune[0]] = true
			addRanges(in.Rune...)
		}
	}
	e.bounds = slices.Sorted(maps.Keys(bounds))
	for c := range e.ascii {
		e.ascii[c] = uint8(e.class(rune(c)))
	}
}

func (e *expression) class(r rune) int {
	i, _ := slices.BinarySearch(e.bounds, r+1)
	return i - 1
}

// matches returns what Regexp.Match returns.
func (e *expression) matches(b []byte) bool {
	verdict := e.run(b)
	return verdict == matched || verdict == undecided && e.Match(b)
}

// find returns what Regexp.FindIndex returns.
func (e *expression) find(b []byte) []int {
	if e.run(b) == failed {
		return nil
	}
	return e.FindIndex(b)
}

// run returns the verdict on a text.
func (e *expression) run(b []byte) int {
	if e.table == nil {
		return undecided
	}
	row := 0
	for {
		var i int
		row, i = e.runASCII(row, b)
		class := len(e.bounds)
		if i < len(b) {
			r, size := utf8.DecodeRune(b[i:])
			class, b = e.class(r), b[i+size:]
		}
		if e.table[row+class] == unbuilt {
			next := e.transition(e.states[row/(len(e.bounds)+1)], class)
			e.table[row+class] = next
		}
		row = int(e.table[row+class])
		if row < 0 {
			return row
		}
	}
}

// runASCII follows the transitions that are built, up to a verdict or a byte that is not ASCII. It returns the last row and
// the number of bytes taken.
func (e *expression) runASCII(row int, b []byte) (int, int) {
	table := e.table
	for i := 0; i < len(b); i++ {
		if b[i] >= utf8.RuneSelf {
			return row, i
		}
		next := int(table[row+int(e.ascii[b[i]])])
		// While the state stays the same, the processor need not wait for one transition to load the next.
		for next == row && i+1 < len(b) && b[i+1] < utf8.RuneSelf {
			i++
			next = int(table[row+int(e.ascii[b[i]])])
		}
		if next < 0 {
			return row, i
		}
		row = next
	}
	return row, len(b)
}

// transition runs the program on one character of a class.
func (e *expression) transition(from state, class int) int32 {
	r := rune(-1)
	if class < len(e.bounds) {
		r = e.bounds[class]
	}
	context := syntax.EmptyOpContext(from.before, r)
	todo := []uint32{uint32(e.prog.Start)}
	for rest := []byte(from.pending); len(rest) > 0; {
		pc, n := binary.Uvarint(rest)
		todo, rest = append(todo, uint32(pc)), rest[n:]
	}
	var pending []uint32
	for seen := make([]bool, len(e.prog.Inst)); len(todo) > 0; {
		pc := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if seen[pc] {
			continue
		}
		seen[pc] = true
		switch in := &e.prog.Inst[pc]; in.Op {
		case syntax.InstMatch:
			return matched
		case syntax.InstAlt, syntax.InstAltMatch:
			todo = append(todo, in.Out, in.Arg)
		case syntax.InstCapture, syntax.InstNop:
			todo = append(todo, in.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(in.Arg)&^context == 0 {
				todo = append(todo, in.Out)
			}
		case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
			if in.MatchRune(r) {
				pending = append(pending, in.Out)
			}
		}
	}
	if r < 0 || e.anchored && len(pending) == 0 {
		return failed
	}
	return e.row(e.newState(r, pending))
}

func (e *expression) newState(last rune, pending []uint32) state {
	switch {
	case syntax.IsWordChar(last) && e.tests&(syntax.EmptyWordBoundary|syntax.EmptyNoWordBoundary) != 0:
		last = 'a'
	case last != '\n' || e.tests&syntax.EmptyBeginLine == 0:
		last = ' '
	}
	slices.Sort(pending)
	var encoded []byte
	for _, pc := range slices.Compact(pending) {
		encoded = binary.AppendUvarint(encoded, uint64(pc))
	}
	return state{last, string(encoded)}
}

// row returns the position of a state in the table, and adds the state if it is new.
func (e *expression) row(s state) int32 {
	if row, known := e.rows[s]; known {
		return row
	}
	width := len(e.bounds) + 1
	size := 4*width + len(s.pending) + stateOverhead
	if size > e.room {
		return undecided
	}
	e.room -= size
	e.rows[s] = int32(len(e.table))
	e.states = append(e.states, s)
	e.table = append(e.table, slices.Repeat([]int32{unbuilt}, width)...)
	return e.rows[s]
}
