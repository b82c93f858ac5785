package properties

import (
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seglog/seglog/internal/base/fault"
)

// RetentionGroups names the groups that hold a topic. It is only stored and has no option, so no start can omit it.
const RetentionGroups = "seglog.retention.groups"

// NoGroupsInKafka says what a topic with RetentionGroups loses on its way to Kafka.
const NoGroupsInKafka = "Kafka has no such setting, so it also deletes the expired records and tombstones that these groups have not consumed"

// RefuseUnstoredGroups is the error for RetentionGroups among settings that are not stored.
func RefuseUnstoredGroups() error {
	return &fault.OptionError{Field: RetentionGroups, Value: "given", Want: "a stored setting of the topic: use Dir.UpdateTopicSettings or logtool topics"}
}

// LooksLikePattern reports whether a name in RetentionGroups was probably meant to match other names. It is valid,
// because a group can have any name.
func LooksLikePattern(group string) bool { return strings.ContainsAny(group, "*?") }

// LooksLikeList reports whether a name in RetentionGroups was probably meant as several names. It is valid too.
func LooksLikeList(group string) bool { return strings.ContainsAny(group, ";| ") }

// groupNames refuses the usual mistakes in a list, after which a group that does not exist would hold the topic.
func groupNames(value string) (want string, ok bool) {
	wrong := func(name string) bool {
		return name == "" || strings.Trim(name, quotes+"[]") != name || strings.ContainsFunc(name, unicode.IsControl)
	}
	ok = len(value) <= math.MaxInt16 && utf8.ValidString(value) && !slices.ContainsFunc(Items(value), wrong)
	return "names of groups with commas between them, without quotes or brackets, in at most 32767 bytes", ok
}
