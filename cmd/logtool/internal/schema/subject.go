package schema

import (
	"cmp"
	"strings"
)

// A registry has contexts, each with its own ids and subjects. ":.eu:orders-value" is a subject in the context ".eu".
// The rules here are those of Confluent's QualifiedSubject and getSchemaKeyUsingContexts.

const defaultContext = "."

// splitSubject returns the context "" if the subject names none.
func splitSubject(subject string) (context, name string) {
	if !strings.HasPrefix(subject, ":.") {
		return "", subject
	}
	context, name, _ = strings.Cut(subject[1:], ":")
	return context, name
}

func contextOf(subject string) string {
	context, _ := splitSubject(subject)
	return cmp.Or(context, defaultContext)
}

// InContext puts a subject that names no context into one, such as ".eu". The context "" changes nothing.
func InContext(context, subject string) string {
	if own, _ := splitSubject(subject); own != "" || context == "" {
		return subject
	}
	return ":" + context + ":" + subject
}

// canonical returns a subject as a registry stores it.
func canonical(subject string) string { return strings.TrimPrefix(subject, ":.:") }

// relation is how close the subject of a schema is to the keys or the values of a topic.
type relation int

const (
	unrelated   relation = iota
	sameTopic            // TOPIC-RECORD, from TopicRecordNameStrategy
	sameSubject          // TOPIC-key or TOPIC-value, from TopicNameStrategy
)

// relationOf ignores contexts. wanted is TOPIC-key or TOPIC-value.
func relationOf(subject, wanted string) relation {
	_, subject = splitSubject(subject)
	_, wanted = splitSubject(wanted)
	end := strings.LastIndexByte(wanted, '-') + 1
	record, ofTopic := strings.CutPrefix(subject, wanted[:end])
	switch {
	case subject == wanted:
		return sameSubject
	case ofTopic && end > 0 && record != "key" && record != "value" && !strings.Contains(record, "-"):
		return sameTopic
	}
	return unrelated
}
