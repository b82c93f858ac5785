package logdir

import (
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
)

// maxMissing bounds the result of Missing, since a partition can have any number.
const maxMissing = 100

// Missing returns the partitions that have no directory although a later one of their topic has. It
// looks only at directories of the server, which numbers a topic's partitions without gaps. A Go program
// may use any numbers, a broker has only some partitions, and a running server may be deleting a topic.
func (d *Dir) Missing() (missing []layout.Dir) {
	internal := brokermeta.InternalTopics() // their partitions are created on demand
	var next layout.Dir
	for _, p := range d.Partitions {
		if p.Topic != next.Topic {
			next = layout.Dir{Topic: p.Topic}
		}
		for ; next.Partition < p.Partition && internal[p.Topic] == nil && len(missing) < maxMissing; next.Partition++ {
			missing = append(missing, next)
		}
		next.Partition = p.Partition + 1
	}
	if missing == nil {
		return nil
	}
	if _, err := d.App.FS.Stat(filepath.Join(d.Path, layout.ServerStateName)); err != nil || d.BelongsToBroker() || HeldByWriter(d.App.FS, d.Path) {
		return nil
	}
	return missing
}

// MissingText names the result of Missing in a sentence, or returns "".
func (d *Dir) MissingText() string {
	var names app.OrderedSet
	for _, p := range d.Missing() {
		names.AddIf(true, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	if len(names.List) == 0 {
		return ""
	}
	return fmt.Sprintf("%s lacks partitions of its topics: %s", d.Path, names.String())
}

func (d *Dir) warnOfMissing() {
	if text := d.MissingText(); text != "" {
		d.App.WarnOnce("%s", text)
	}
}

// WarnIfIncomplete warns if the log directory at path lacks partitions, and of each partition that was
// separated from its journal. It serves commands that do not open their logs through OpenTarget.
func WarnIfIncomplete(a *app.App, path string) {
	if d, ok, _ := Find(a, path); ok { // the command reports errors itself
		d.warnOfMissing()
		for _, p := range d.Partitions {
			a.WarnOfMissingJournal(d.PartitionPath(p))
		}
	}
}
