package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
)

// dirReport is what was found in several logs and their directories.
type dirReport struct {
	partitions, failed                int
	segments, batches, records, bytes int64
	problems, warnings, notes         int64
	gaps                              int64 // that nothing proves to be losses

	damaged, lost, stops, fixes orderedSet

	broker, running bool
	repaired        bool   // bytes were set aside earlier
	doubt           string // why it is not sure that the broker starts
	journal         bool   // one waits for a replay
}

// orderedSet keeps strings in the order in which they were first added.
type orderedSet struct {
	list []string
	seen map[string]bool
}

func (s *orderedSet) addIf(wanted bool, item string) {
	if !wanted || s.seen[item] {
		return
	}
	if s.seen == nil {
		s.seen = map[string]bool{}
	}
	s.list, s.seen[item] = append(s.list, item), true
}

func (s *orderedSet) String() string {
	const most = 5
	if len(s.list) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(s.list[:most], ", "), len(s.list)-most)
	}
	return strings.Join(s.list, ", ")
}

func (r *dirReport) take(f health.Finding) {
	switch f.Severity {
	case seglog.Damage:
		r.problems++
	case seglog.Warning:
		r.warnings++
	default:
		r.notes++
	}
	if f.Kind == "segment_gap" && !f.Lost || f.Kind == "empty_batch" {
		r.gaps++
	}
	r.journal = r.journal || f.Kind == "journal_pending"
	r.repaired = r.repaired || f.Kind == "set_aside"
	if f.Kind == "metadata_bad" {
		r.doubt = "its metadata is damaged, and it may forget topics"
	}
	r.damaged.addIf(f.Severity == seglog.Damage && f.Partition != "", filepath.Join(f.Dir, f.Partition))
	r.lost.addIf(f.Lost, cmp.Or(f.Partition, f.File))
	cause := filepath.Join(f.Dir, f.Partition, f.File)
	if f.Kind == "disk_full" {
		cause = "the full disk of " + cause
	}
	r.stops.addIf(f.Stops, cause)
	r.fixes.addIf(f.Fix != "", f.Fix)
}

// checkAll checks the directories that were named and all selected logs. One log that cannot
// be checked costs the others nothing.
func (o *verifyOptions) checkAll(ctx context.Context, s *selection, found func(health.Finding) error) (*dirReport, error) {
	r := new(dirReport)
	take := func(f health.Finding) error {
		r.take(f)
		return found(f)
	}
	if err := o.checkDirs(s, r, take); err != nil {
		return nil, err
	}
	logs := s.logs
	if len(o.topics) == 0 {
		logs = s.withMetadata()
	}
	o.began = o.app.Now()
	for i, t := range logs {
		if o.failFast && r.problems > 0 {
			r.doubt = "the check has stopped early"
			break
		}
		var cluster *brokermeta.Metadata
		if t.home != nil {
			cluster, _ = t.home.cluster()
		}
		o.place = fmt.Sprintf(" %s (%d of %d)", t.name(), i+1, len(logs))
		one, err := o.check(ctx, cmp.Or(t.file, t.path), func(p seglog.Problem) error { return take(health.OfLog(p, t.path, cluster)) })
		if errors.Is(err, errWriting) || errors.Is(err, context.Canceled) {
			return nil, err
		}
		if err != nil {
			r.failed++
			r.doubt = "not all partitions could be checked"
			o.app.sayf("%s: %v", t.name(), err)
		}
		r.partitions++
		r.segments += int64(one.Segments)
		r.batches += one.Batches
		r.records += one.Records
		r.bytes += one.Bytes
	}
	return r, nil
}

// withMetadata returns the selected logs after the metadata logs of the named directories.
func (s *selection) withMetadata() (logs []target) {
	for _, d := range s.dirs {
		for _, p := range d.metadata {
			logs = append(logs, d.target(p))
		}
	}
	return append(logs, s.logs...)
}

func (o *verifyOptions) checkDirs(s *selection, r *dirReport, take func(health.Finding) error) error {
	var dirs []health.Directory
	for _, d := range s.dirs {
		dir := health.Directory{Path: d.path, Broker: d.isBrokers() || o.app.broker.properties != nil, Running: dirHeldByWriter(o.app.FS, d.path)}
		if dir.Cluster, dir.ClusterErr = d.cluster(); errors.Is(dir.ClusterErr, brokermeta.ErrNone) {
			r.doubt = "no " + brokermeta.DirName + " was found; name all directories of the broker"
		}
		r.broker, r.running = r.broker || dir.Broker && len(o.topics) == 0, r.running || dir.Running
		dirs = append(dirs, dir)
	}
	findings, err := health.Check(o.app.FS, dirs, o.app.broker.properties)
	for _, f := range findings {
		p, _ := layout.ParseDir(cmp.Or(f.Partition, f.File))
		if len(o.topics) > 0 && !slices.ContainsFunc(s.logs, func(t target) bool { return t.Topic == p.Topic }) {
			continue
		}
		if err := take(f); err != nil {
			return err
		}
	}
	return err
}

func (o *verifyOptions) all(ctx context.Context, s *selection) error {
	r, err := o.checkAll(ctx, s, func(f health.Finding) error { return o.problem(f, len(s.homes()) > 1) })
	if err != nil {
		return err
	}
	if err := o.tell(r); err != nil {
		return err
	}
	for _, fix := range r.fixes.list {
		// repair rebuilds the indexes too.
		if !r.fixes.seen[strings.Replace(fix, "logtool reindex", "logtool repair", 1)+" --yes"] {
			o.app.suggest(fix)
		}
	}
	return r.result()
}

func (r *dirReport) result() error {
	switch {
	case r.problems > 0:
		return Told(ErrDamage)
	case r.failed > 0:
		return fmt.Errorf("%s could not be checked", plural(int64(r.failed), "partition", "partitions"))
	}
	return nil
}

// missingText answers whether anything is missing.
func (r *dirReport) missingText() string {
	switch {
	case len(r.lost.list) > 0:
		return "records are missing or damaged in " + r.lost.String()
	case r.failed > 0:
		return "records may be missing in what could not be checked"
	case r.journal:
		return "the newest records may be only in the journal: run logtool replay first"
	case r.repaired:
		return "no new loss; .cut files show an earlier repair"
	case r.gaps > 0:
		return "no new loss; " + plural(r.gaps, "gap", "gaps") + " in the offsets may come from compaction or an earlier repair"
	}
	return "no records are missing"
}

// starts answers whether the broker will start: in a word, and in a sentence.
func (r *dirReport) starts() (word, text string) {
	switch {
	case !r.broker:
		return "", ""
	case len(r.stops.list) > 0:
		return "no", "the broker will not start, because of " + r.stops.String()
	case r.running:
		return "running", "a broker or another writer is running"
	case r.doubt != "":
		return "unknown", "cannot tell whether the broker starts: " + r.doubt
	case len(r.lost.list) > 0:
		return "yes", "the broker will start, but may cut damaged logs and give offsets out again: mend them first"
	}
	return "yes", "the broker will start, as far as its files show"
}

func (o *verifyOptions) tell(r *dirReport) error {
	out := o.app.Out
	word, starts := r.starts()
	if out.JSON() {
		obj := out.Object("directory_summary").Int("partitions", int64(r.partitions)).
			Int("damaged_partitions", int64(len(r.damaged.list))).Int("unchecked_partitions", int64(r.failed)).
			Int("segments", r.segments).Int("batches", r.batches).Int("records", r.records).Int("bytes", r.bytes).
			Int("problems", r.problems).Int("warnings", r.warnings).Int("notes", r.notes).Bool("records_missing", len(r.lost.list) > 0)
		if word != "" {
			obj.String("broker_starts", word)
		}
		return out.Emit(obj)
	}
	o.tellPadding()
	partitions := plural(int64(r.partitions), "partition", "partitions")
	out.Linef("checked %s, %s, %s, %s", partitions,
		plural(r.segments, "segment", "segments"), plural(r.batches, "batch", "batches"), plural(r.records, "record", "records"))
	if out.Linef("%s", r.missingText()); starts != "" {
		out.Linef("%s", starts)
	}
	switch problems := plural(r.problems, "problem", "problems"); {
	case len(r.damaged.list) > 0:
		return out.Linef("%s in %d of %s", problems, len(r.damaged.list), partitions)
	case r.problems > 0:
		return out.Linef("%s", problems)
	case r.failed > 0 || word == "no":
		return out.Flush()
	}
	return o.tellOK(r.warnings)
}
