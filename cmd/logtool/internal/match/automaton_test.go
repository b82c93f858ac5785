package match

import (
	"math/rand/v2"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// pieces are the parts of texts: letters that fold to other scripts or lengths, and invalid UTF-8.
var pieces = []string{
	"a", "b", "A", "k", "K", "\u212a", "s", "S", "ſ", "ß", "ẞ", "σ", "ς", "Σ", "i", "İ", "ı", "é", "É", "0", "7", "_", " ", "\n", "\r", "\x00", "\x7f",
	"\u0080", "世", "😀", "\ufffd", "\U0010ffff", "\xff", "\xc3", "\xa9", "\xe2\x84", "\xed\xa0\x80", "\xf4\x90\x80\x80", "@", "[", "`", "{",
}

var atoms = []string{
	"a", "b", "ab", "k", "K", `\x{212a}`, "s", "ſ", "ß", "σ", "ς", "i", "İ", "é", "0", "_", " ", `\n`, `\x00`, `\xff`, `\x80`, "世", "😀", `\x{fffd}`, `\x{d800}`,
	`\x{10ffff}`, ".", `\w`, `\W`, `\d`, `\s`, `\S`, `\pL`, `\PL`, `\p{Greek}`, `[a-k]`, `[^a]`, `[^\n]`, `[Kk]`, `[[:upper:]]`, `[\x{d000}-\x{e000}]`,
	`[^\x00-\x{10ffff}]`, `\b`, `\B`, "^", "$", `\A`, `\z`, "",
}

func pick(rng *rand.Rand, from ...string) string { return from[rng.IntN(len(from))] }

func randomPattern(rng *rand.Rand, atoms []string, depth int) string {
	if depth == 0 {
		return pick(rng, atoms...)
	}
	sub := func() string { return randomPattern(rng, atoms, rng.IntN(depth)) }
	switch rng.IntN(5) {
	case 0:
		return sub() + "|" + sub()
	case 1:
		return "(" + sub() + ")" + pick(rng, "*", "+", "?", "*?", "{2}", "{1,3}", "{2,}")
	case 2:
		return pick(rng, "(?i:", "(?m:", "(?s:", "(?im:", "(?U:") + sub() + ")"
	}
	return sub() + sub()
}

func checkAutomaton(t *testing.T, e *expression, text []byte) (found bool) {
	want := e.FindIndex(text)
	if got := e.find(text); e.matches(text) != (want != nil) || (got == nil) != (want == nil) {
		t.Fatalf("%q in %q: the verdict is %d, and regexp finds %v", e.Regexp, text, e.run(text), want)
	}
	return want != nil
}

func TestAutomatonAgreesWithRegexp(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	const patterns, texts = 3000, 60
	found, decided := 0, 0
	for i := range patterns {
		atoms, pieces := atoms, pieces
		if i%3 == 0 { // with few characters, the conditions between them decide more often
			atoms, pieces = []string{"a", " ", `\n`, `\b`, `\B`, "(?m:^)", "(?m:$)", `\A`, `\z`}, []string{"a", " ", "\n", "é"}
		}
		re := regexp.MustCompile(pick(rng, "", "", "(?i)", "(?m)", "^") + randomPattern(rng, atoms, 4) + pick(rng, "", "", "$"))
		p := New(re)
		for range texts {
			text := []byte{}
			for range rng.IntN(7) {
				text = append(text, pick(rng, pieces...)...)
			}
			if checkAutomaton(t, p.exact, text) {
				found++
				require.True(t, p.Matches(text), "%q in %q", re, text)
			}
			if p.exact.run(text) != undecided {
				decided++
			}
		}
	}
	require.InDelta(t, 0.5, float64(found)/(patterns*texts), 0.35, "both verdicts are common")
	require.Greater(t, decided, patterns*texts*9/10)
}

func TestAutomatonStaysWithinItsMemory(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	e := newExpression(regexp.MustCompile(`a[ab]{20}$`)) // has two million states
	verdicts := map[int]int{}
	for range 2000 {
		var text []byte
		for range 40 {
			text = append(text, pick(rng, "a", "b")...)
		}
		checkAutomaton(t, e, text)
		verdicts[e.run(text)]++
	}
	require.Len(t, verdicts, 3)
	require.Less(t, 4*len(e.table)+stateOverhead*len(e.states), automatonBytes)
}

func TestMatchingDoesNotAllocate(t *testing.T) {
	p := New(regexp.MustCompile(`(?i)kelvin\d`))
	with, without := []byte("{\"é\":\"\u212aELVIN7\"}"), []byte(`{"é":"kelvin"}`)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if !p.Matches(with) || p.Matches(without) {
			t.Error("wrong result")
		}
	}))
}

func FuzzAutomaton(f *testing.F) {
	f.Add(`(?i)\bks\b`, []byte("\xff\u212aſ"))
	f.Add(`^\x{d800}$`, []byte("\ufffd"))
	f.Add(`(?m)^a$|\x{fffd}{2}`, []byte("\na\n\xe2\x84"))
	f.Fuzz(func(t *testing.T, pattern string, text []byte) {
		re, err := regexp.Compile(pattern)
		if err != nil {
			return
		}
		e := newExpression(re)
		checkAutomaton(t, e, text)
		checkAutomaton(t, e, text[len(text)/2:]) // with the states of the first
	})
}
