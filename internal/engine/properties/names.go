package properties

import (
	"regexp"
	"strings"
	"sync"
)

// goName matches a word that may be the name of a Go option, with or without its type. It includes the
// characters of paths and topic names, so that it matches no part of those.
var goName = regexp.MustCompile(`["'\w./\\-]*\w["']?`)

// settingOf maps the names of Go options to their settings. It omits names that are ordinary words.
var settingOf = sync.OnceValue(func() map[string]string {
	names := map[string]string{}
	add := func(field, name string) {
		if _, known := names[field]; !known && field != "" && strings.ToLower(field[1:]) != field[1:] {
			names[field] = name
		}
	}
	for _, s := range OfTopics().Rows {
		add(s.Log, s.Name)
	}
	for _, s := range OfBrokers().Rows {
		add(strings.TrimPrefix(s.Dir, "Log."), s.Name)
		if field := s.Server[strings.LastIndex(s.Server, ".")+1:]; strings.HasPrefix(field, "Max") || strings.HasPrefix(field, "Min") {
			add(field, s.Name)
		}
	}
	return names
})

// ForOperator returns a message with each Go option replaced by its setting, such as retention.ms for
// Options.RetentionTime.
func ForOperator(message string) string {
	return goName.ReplaceAllStringFunc(message, func(word string) string {
		field := strings.TrimPrefix(strings.TrimPrefix(word, "DirOptions."), "Options.")
		if name, ok := settingOf()[field]; ok {
			return name
		}
		return word
	})
}
