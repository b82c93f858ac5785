// Package match searches keys, values and headers for what a user has seen of them, which may differ from
// the stored bytes: JSON is indented or has escapes, binary data is in hex, and control characters are
// escaped.
package match

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
)

// minBinary is the least number of bytes that a search in hex must have. Fewer would match by chance.
const minBinary = 4

// Pattern finds all that its regular expression finds, and more. One goroutine at a time may use it.
type Pattern struct {
	exact *expression
	// words are in every match of exact and loose. Looking for them is much faster than either.
	words [][]byte
	// loose takes any white space around JSON's punctuation. It is nil if the expression has none.
	loose *expression
	// gaps has the white space that the user has typed, by the name of the group in loose.
	gaps    map[string]string
	binary  []byte // set if the expression is hex
	escapes bool   // the expression has a literal backslash
}

// New returns nil for nil.
func New(re *regexp.Regexp) *Pattern {
	if re == nil {
		return nil
	}
	p := &Pattern{exact: newExpression(re), gaps: map[string]string{}}
	tree, err := syntax.Parse(re.String(), syntax.Perl)
	if err != nil {
		return p
	}
	if b, err := hex.DecodeString(strings.ReplaceAll(string(tree.Rune), " ", "")); tree.Op == syntax.OpLiteral && err == nil && len(b) >= minBinary {
		p.binary = b
	}
	p.addWords(tree)
	p.loosen(tree)
	if len(p.gaps) == 0 {
		return p
	}
	if loose, err := regexp.Compile(tree.String()); err == nil { // it may have grown too large
		p.loose = newExpression(loose)
	}
	return p
}

const (
	punctuation = "{}[]:,"
	space       = " \t\r\n"
)

func (p *Pattern) addWords(re *syntax.Regexp) {
	switch {
	case re.Op == syntax.OpConcat:
		for _, sub := range re.Sub {
			p.addWords(sub)
		}
	case re.Op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0:
		p.words = append(p.words, bytes.FieldsFunc([]byte(string(re.Rune)), func(r rune) bool {
			return r == utf8.RuneError || strings.ContainsRune(punctuation+space, r) // U+FFFD also matches invalid bytes
		})...)
	}
}

// loosen puts a group for white space wherever a literal has JSON's punctuation.
func (p *Pattern) loosen(re *syntax.Regexp) {
	for _, sub := range re.Sub {
		p.loosen(sub)
	}
	if re.Op != syntax.OpLiteral {
		return
	}
	text := string(re.Rune)
	p.escapes = p.escapes || strings.Contains(text, `\`)
	if !strings.ContainsAny(text, punctuation+`"`) {
		return
	}
	var parts []*syntax.Regexp
	for previous := rune(0); previous >= 0; {
		rest := strings.TrimLeft(text, space)
		typed, next := text[:len(text)-len(rest)], rune(-1)
		if rest != "" {
			next, _ = utf8.DecodeRuneInString(rest)
		}
		literal := []rune(typed)
		atPunctuation := strings.ContainsRune(punctuation, previous) || strings.ContainsRune(punctuation, next)
		if atEdge := len(parts) == 0 || rest == ""; typed != "" && (atPunctuation || atEdge) || atPunctuation && len(parts) > 0 {
			name := fmt.Sprint("json_gap_", len(p.gaps))
			gap, _ := syntax.Parse(`(?P<`+name+`>[`+space+`]*)`, syntax.Perl)
			p.gaps[name], parts, literal = typed, append(parts, gap), nil
		}
		if next >= 0 {
			literal, text = append(literal, next), rest[utf8.RuneLen(next):]
		}
		if len(literal) > 0 {
			parts = append(parts, &syntax.Regexp{Op: syntax.OpLiteral, Flags: re.Flags, Rune: literal})
		}
		previous = next
	}
	*re = syntax.Regexp{Op: syntax.OpConcat, Sub: parts}
}

// Find returns the first match as a range in text, which is b or another spelling of it. The range is nil
// if there is no match.
func (p *Pattern) Find(b []byte) (text []byte, at []int) { return p.search(b, (*expression).find) }

// search tries each spelling of b. It returns the result of locate if the exact expression matches.
func (p *Pattern) search(b []byte, locate func(*expression, []byte) []int) (text []byte, at []int) {
	if at = p.find(b, locate); at != nil {
		return b, at
	}
	if plain := unescaped(b); plain != nil {
		if at = p.find(plain, locate); at != nil {
			return plain, at
		}
	}
	if p.binary != nil {
		if i := bytes.Index(b, p.binary); i >= 0 && !utf8.Valid(b) {
			return b, []int{i, i + len(p.binary)}
		}
	}
	if p.escapes && escaping.PlainLen(b) < len(b) && utf8.Valid(b) {
		if visible := []byte(app.Visible(string(b))); len(visible) != len(b) {
			if at = locate(p.exact, visible); at != nil {
				return visible, at
			}
		}
	}
	return b, nil
}

// Matches reports whether b is not null, and has a match. A nil Pattern matches everything.
func (p *Pattern) Matches(b []byte) bool {
	if p == nil || b == nil {
		return p == nil
	}
	_, at := p.search(b, anywhere)
	return at != nil
}

// anywhere returns an empty range if there is a match, which costs less than its place.
func anywhere(e *expression, b []byte) []int {
	if e.matches(b) {
		return []int{}
	}
	return nil
}

func (p *Pattern) find(b []byte, locate func(*expression, []byte) []int) []int {
	for _, word := range p.words {
		if !bytes.Contains(b, word) {
			return nil
		}
	}
	if at := locate(p.exact, b); at != nil || p.loose == nil || !beginsWith(b, "{[") || p.loose.run(b) == failed {
		return at
	}
	for _, groups := range p.loose.FindAllSubmatchIndex(b, maxCandidates) {
		if p.differsOnlyBetweenTokens(b, groups) {
			return groups[:2]
		}
	}
	return nil
}

// maxCandidates bounds the time for one value, because each candidate is checked from the value's start.
const maxCandidates = 1000

// differsOnlyBetweenTokens refuses a match of loose that has changed the white space inside a string.
func (p *Pattern) differsOnlyBetweenTokens(b []byte, groups []int) bool {
	for i, name := range p.loose.SubexpNames() {
		typed, isGap := p.gaps[name]
		from, to := groups[2*i], groups[2*i+1]
		if !isGap || from < 0 || string(b[from:to]) == typed {
			continue
		}
		atEdge := from == groups[0] || to == groups[1]
		if inString(b, from) && !(atEdge && strings.Contains(string(b[from:to]), typed)) {
			return false
		}
	}
	return true
}

func beginsWith(b []byte, chars string) bool {
	b = bytes.TrimLeft(b, space)
	return len(b) > 0 && strings.IndexByte(chars, b[0]) >= 0
}

// inString reports whether a position in JSON is inside a string.
func inString(b []byte, at int) (inside bool) {
	for i := 0; i < at; i++ {
		if b[i] == '"' {
			inside = !inside
		} else if b[i] == '\\' {
			i++
		}
	}
	return inside
}

// unescaped replaces each escape in JSON that stands for a printable character and is not needed. It returns
// nil if there is none.
func unescaped(b []byte) (plain []byte) {
	if bytes.IndexByte(b, '\\') < 0 || !beginsWith(b, `{["`) {
		return nil
	}
	copied := 0
	for i := 0; i+1 < len(b); {
		skipped := bytes.IndexByte(b[i:len(b)-1], '\\')
		if skipped < 0 {
			break
		}
		i += skipped
		r, size := escapeAt(b[i:])
		if r != '"' && r != '\\' && r != unicode.ReplacementChar && !unicode.IsControl(r) {
			if plain == nil {
				plain = make([]byte, 0, len(b))
			}
			plain, copied = utf8.AppendRune(append(plain, b[copied:i]...), r), i+size
		}
		i += size
	}
	if plain == nil {
		return nil
	}
	return append(plain, b[copied:]...)
}

// escapeAt decodes \/, \uXXXX and a pair of surrogates. It returns 0 for other escapes.
func escapeAt(b []byte) (r rune, size int) {
	unit := func(b []byte) rune {
		if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(b[2:6]), 16, 16) // 0 if it is not hex
		return rune(n)
	}
	switch r = unit(b); {
	case b[1] == '/':
		return '/', 2
	case r == 0:
		return 0, 2
	case !utf16.IsSurrogate(r):
		return r, 6
	}
	if r = utf16.DecodeRune(r, unit(b[6:])); r == unicode.ReplacementChar {
		return r, 6
	}
	return r, 12
}
