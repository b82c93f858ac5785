package offsetslog

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// textMark in front of a field makes it text to a spreadsheet.
const textMark = "'"

// needsMark reports whether a name could act as a formula or on a terminal, or be taken for
// a marked name.
func needsMark(name string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(strings.TrimLeft(name, textMark), unicode.IsSpace))
	return strings.ContainsRune("=+-@＝＋－＠", first) || !utf8.ValidString(name) || strings.ContainsFunc(name, isControl) ||
		strings.HasPrefix(name, textMark) && strings.Contains(name, `\`)
}

func isControl(r rune) bool {
	return r == '\ufeff' || unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// markName returns most names as they are. The others get textMark, and Go's escapes.
func markName(name string) string {
	if !needsMark(name) {
		return name
	}
	quoted := strconv.Quote(name)
	return textMark + strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// unmarkName undoes markName. Any other field is a name as it is, like those of Kafka's tool.
func unmarkName(field string) string {
	if text, marked := strings.CutPrefix(field, textMark); marked {
		if name, err := strconv.Unquote(`"` + strings.ReplaceAll(text, `"`, `\"`) + `"`); err == nil && needsMark(name) {
			return name
		}
	}
	return field
}
