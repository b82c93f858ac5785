package condition

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/properties"
)

// This file has the problems that follow from the operator's settings, and therefore fail no probe. Clients can
// cause any number of them, so their lines are limited.

// The causes of advisories.
const (
	OvertakenGroup Cause = "overtaken_group"
	DeliveryLimit  Cause = "delivery_limit"
	HeldSpace      Cause = "held_space"
	ChangedPolicy  Cause = "changed_policy"
	UnknownGroup   Cause = "unknown_group"
	FutureTime     Cause = "future_time"
	ClockStep      Cause = "clock_step"
)

// Advisories lists the causes that fail no probe.
var Advisories = []Cause{OvertakenGroup, DeliveryLimit, HeldSpace, ChangedPolicy, UnknownGroup, FutureTime, ClockStep}

// IsAdvisory reports whether c is in Advisories.
func (c Cause) IsAdvisory() bool { return slices.Contains(Advisories, c) }

// Renewal is the time after which an advisory that still applies is raised again, before health would drop it.
const Renewal = Recent * 2 / 3

// subjectsPerMinute is how many subjects of one cause get a line and a report in a minute.
const subjectsPerMinute = 50

// Advise logs a warning about a group in a partition, at most once a minute. The latest one is reported for the time
// Recent, or until lasts, which may be nil, returns false.
func Advise(log *slog.Logger, cause Cause, group, topic string, partition int32, lasts func() bool, message string, args ...any) {
	c := advisory(cause, fmt.Sprintf("%s-%d %s %s", topic, partition, group, message), lasts)
	if quoted := strconv.Quote(group); quoted != `"`+group+`"` { // a client chooses the name, and a terminal may show it
		group = quoted
	}
	c.Raise(log.With("group", group, "topic", topic, "partition", partition), message, args...)
}

func advisory(cause Cause, subject string, lasts func() bool) Condition {
	raised := time.Now()
	return Condition{
		Cause: cause, Subject: subject,
		Lasts: func() bool { return time.Since(raised) < Recent && (lasts == nil || lasts()) },
	}
}

// AdviseOfPolicy is like Advise, for the effects of a change of the cleanup policy on the log at path.
func AdviseOfPolicy(log *slog.Logger, path, message string, args ...any) {
	advisory(ChangedPolicy, path+" "+message, nil).Raise(log, message, args...)
}

// BlockedCompaction reports that the log at path is not compacted from the offset `from` on, because a record with a
// timestamp in the future is younger than the minimum compaction lag until that time.
func BlockedCompaction(log *slog.Logger, path string, lasts func() bool, from, offset int64, until time.Time) {
	advisory(FutureTime, path, lasts).Raise(log, "a timestamp in the future blocks compaction", "from", from, "offset", offset, "until", until.UTC(),
		"advice", "to compact past it once, run logtool compact "+fault.ShellWord(path)+" --active --min-lag 0")
}

// BlockedRetention reports that a record with a timestamp in the future keeps its segment and all later ones. That
// segment ends before the offset `next`, which is 0 for the active one.
func BlockedRetention(log *slog.Logger, path string, lasts func() bool, offset, next int64, until time.Time) {
	advice := "when its segment is sealed, this warning has the command that deletes it"
	if next > 0 {
		advice = fmt.Sprintf("to delete its segment with all its records, run logtool trim %s --before %d --yes", fault.ShellWord(path), next)
	}
	advisory(FutureTime, path+" retention", lasts).Raise(log, "a timestamp in the future blocks retention", "offset", offset, "until", until.UTC(),
		"advice", advice)
}

// SteppedClock reports that retention keeps records which have expired only by a step of the clock. All logs of a
// directory share one report.
func SteppedClock(log *slog.Logger, step, left time.Duration, lasts func() bool) {
	advisory(ClockStep, "", lasts).Raise(log, "the clock has stepped forward, or the machine was suspended; retention does not count that time yet",
		"step", step.Round(time.Second), "counts_in", left.Round(time.Second), "advice", "correct the clock; if it is right, wait or restart")
}

// Overtaken reports that a group will never get the offsets [from, to).
func Overtaken(log *slog.Logger, group, topic string, partition int32, from, to int64) {
	Advise(log, OvertakenGroup, group, topic, partition, nil, "records were deleted before a group had consumed them",
		"first_offset", from, "last_offset", to-1, "advice", "to keep records for a group, name it in the topic's "+properties.RetentionGroups)
}

// MissedTombstone reports that compaction has removed a tombstone which a group at a position had yet to read.
func MissedTombstone(log *slog.Logger, group, topic string, partition int32, position int64) {
	Advise(log, OvertakenGroup, group, topic, partition, nil, "a tombstone expired before a group had consumed it",
		"position", position, "advice", "to keep tombstones for a group, name it in the topic's "+properties.RetentionGroups)
}

// lineBudget limits the lines of one cause.
type lineBudget struct {
	since    time.Time       // the start of the current minute
	subjects map[string]bool // those that have had their line since then
	skipped  int
}

// advise adds or replaces an entry. It reports whether to write its line, and how many were skipped before it.
func (b *Board) advise(k key, e *entry) (write bool, skipped int) {
	b.advising.Lock()
	defer b.advising.Unlock()
	if b.budgets == nil {
		b.budgets = map[Cause]lineBudget{}
	}
	budget := b.budgets[k.cause]
	if time.Since(budget.since) >= time.Minute {
		budget.since = time.Now()
		budget.subjects = map[string]bool{}
		b.dropExpired()
	}
	write = !budget.subjects[k.subject] && len(budget.subjects) < subjectsPerMinute
	if write {
		budget.subjects[k.subject] = true
		skipped = budget.skipped
		budget.skipped = 0
	} else {
		budget.skipped++
	}
	if budget.subjects[k.subject] {
		e.advised = time.Now()
		b.put(k, e)
	}
	b.budgets[k.cause] = budget
	return write, skipped
}

// dropExpired bounds the memory of a program that never checks its health.
func (b *Board) dropExpired() {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.entries, func(k key, e *entry) bool { return k.cause.IsAdvisory() && time.Since(e.advised) >= Recent })
}
