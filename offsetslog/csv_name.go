package offsetslog

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// textMark is the prefix that makes a spreadsheet treat a field as text.
const textMark = "'"

// needsMark reports whether a name must be escaped. That is the case if a spreadsheet could run the
// name as a formula, if the name could control a terminal, or if it looks already escaped.
func needsMark(name string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(strings.TrimLeft(name, textMark), unicode.IsSpace))
	return strings.ContainsRune("=+-@＝＋－＠", first) || !utf8.ValidString(name) || strings.ContainsFunc(name, isControl) ||
		strings.HasPrefix(name, textMark) && strings.Contains(name, `\`)
}

func isControl(r rune) bool {
	return r == '\ufeff' || unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// markName escapes a name if needsMark says so, by prefixing textMark and applying Go's string
// escapes. Other names are returned unchanged.
func markName(name string) string {
	if !needsMark(name) {
		return name
	}
	quoted := strconv.Quote(name)
	return textMark + strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// unmarkName reverses markName. If the field is not an escaped name in markName's format, unmarkName
// returns it unchanged. An example is a name written by Kafka's tool.
func unmarkName(field string) string {
	if text, marked := strings.CutPrefix(field, textMark); marked {
		if name, err := strconv.Unquote(`"` + strings.ReplaceAll(text, `"`, `\"`) + `"`); err == nil && needsMark(name) {
			return name
		}
	}
	return field
}
