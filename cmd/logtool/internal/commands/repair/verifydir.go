package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// DirReport summarizes the findings in several logs and their log directories.
type DirReport struct {
	Partitions, Failed                int
	segments, batches, records, bytes int64
	Problems, Warnings, notes         int64
	gaps                              int64 // offset gaps that are not provably data loss

	damaged, lost, absent, offline, stops, fetches, fixes app.OrderedSet

	broker, running bool
	repaired        bool   // there are .cut files from an earlier repair
	doubt           string // why it is unknown whether the broker will start
	offloaded       bool   // some segments are only in a remote store, and were not checked
	journal         bool   // a journal awaits replay
	separated       bool   // a log was separated from its journal
}

func (r *DirReport) take(f health.Finding) {
	switch f.Severity {
	case seglog.Damage:
		r.Problems++
	case seglog.Warning:
		r.Warnings++
	default:
		r.notes++
	}
	if f.Kind == "segment_gap" && !f.Lost || f.Kind == "empty_batch" {
		r.gaps++
	}
	r.journal = r.journal || f.Kind == "journal_pending"
	r.separated = r.separated || f.Fix == health.PutJournalBack
	r.offloaded = r.offloaded || f.Kind == "offloaded"
	r.repaired = r.repaired || f.Kind == "set_aside"
	if f.Kind == "metadata_bad" {
		r.doubt = "its metadata is damaged, and it may lose topics"
	}
	r.damaged.AddIf(f.Severity == seglog.Damage && f.Partition != "", filepath.Join(f.Dir, f.Partition))
	r.lost.AddIf(f.Lost, cmp.Or(f.Partition, f.File))
	r.absent.AddIf(f.Kind == "partition_missing", f.File)
	r.offline.AddIf(f.Kind == health.KindOffline, f.Partition)
	cause := filepath.Join(f.Dir, f.Partition, f.File)
	if f.Kind == "disk_full" {
		cause = "the full disk of " + cause
	}
	r.stops.AddIf(f.Stops, cause)
	r.fetches.AddIf(f.Fetch != "", f.Fetch)
	r.fixes.AddIf(f.Fix != "" && f.Fix != health.PutJournalBack, f.Fix)
}

// Damaged reports whether a log is damaged or the broker would not start.
func (r *DirReport) Damaged() bool { return r.Problems > 0 || len(r.stops.List) > 0 }

// VerifyAll runs the checks of logtool verify on a selection, which was filtered by topics if
// there are any, and passes each finding to found.
func VerifyAll(ctx context.Context, s *selection.Selection, topics []string, found func(health.Finding) error) (*DirReport, error) {
	return (&verifyOptions{app: s.App, topics: topics}).checkAll(ctx, s, found)
}

// checkAll checks the named log directories and all selected logs. If one log cannot be checked, it
// continues with the others.
func (o *verifyOptions) checkAll(ctx context.Context, s *selection.Selection, found func(health.Finding) error) (*DirReport, error) {
	r := new(DirReport)
	take := func(f health.Finding) error {
		f.Fix = repairadvice.WithStore(o.app, filepath.Join(f.Dir, f.Partition), f.Fix)
		if f.Lost {
			f.Fetch = repairadvice.FetchFirst(o.app, f.Fix)
		}
		r.take(f)
		return found(f)
	}
	if err := o.checkDirs(s, r, take); err != nil {
		return nil, err
	}
	logs := s.Logs
	if len(o.topics) == 0 {
		logs = s.WithMetadata()
	}
	o.began = o.app.Now()
	for i, t := range logs {
		if o.failFast && r.Problems > 0 {
			r.doubt = "the check stopped early"
			break
		}
		var cluster *brokermeta.Metadata
		if t.Home != nil {
			cluster, _ = t.Home.Cluster()
		}
		o.place = fmt.Sprintf(" %s (%d of %d)", t.Name(), i+1, len(logs))
		one, err := o.check(ctx, t, func(p seglog.Problem) error {
			if p.Severity == seglog.Damage && o.wasDeleted(t) {
				return nil
			}
			f := health.OfLog(p, t.Path, cluster)
			f.Dir = o.app.Shown(f.Dir)
			if isRemote(o.app, t.Path, p) {
				f.Fix = ""
			}
			return take(f)
		})
		if errors.Is(err, errWriting) || errors.Is(err, context.Canceled) {
			return nil, err
		}
		if (err != nil || one.Damage > 0) && o.wasDeleted(t) {
			o.app.Notef("%s: deleted during the check", t.Name())
			continue
		}
		if app.IsDamage(err) { // an object of a store is missing
			f := health.Finding{Dir: o.app.Shown(filepath.Dir(t.Path)), Partition: t.Name(), Lost: true}
			f.Problem = seglog.Problem{Severity: seglog.Damage, Kind: "read_error", Position: -1, Offset: -1, Entry: -1, Detail: app.Visible(err.Error())}
			if err := take(f); err != nil {
				return nil, err
			}
		} else if err != nil {
			r.Failed++
			r.doubt = "not all partitions could be checked"
			o.app.Notef("%s: %v", t.Name(), err)
		}
		if o.checked != nil {
			o.checked(t, one)
		}
		r.Partitions++
		r.segments += int64(one.Segments)
		r.batches += one.Batches
		r.records += one.Records
		r.bytes += one.Bytes
	}
	return r, nil
}

// wasDeleted reports whether a partition is gone since it was selected, and its log directory does not miss it.
func (o *verifyOptions) wasDeleted(t logdir.Target) bool {
	if t.Home == nil || stores.IsURL(t.Home.Path) {
		return false
	}
	_, err := o.app.FS.Stat(t.Path)
	if _, unmounted := o.app.FS.Stat(t.Home.Path); unmounted != nil || !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	return !app.IsDamage(logdir.ExplainAbsent(o.app, t.Path, err))
}

func (o *verifyOptions) checkDirs(s *selection.Selection, r *DirReport, take func(health.Finding) error) error {
	var dirs []health.Directory
	for _, d := range s.Dirs {
		if stores.IsURL(d.Path) {
			continue
		}
		dir := health.Directory{Path: d.Path, Broker: d.BelongsToBroker() || o.app.Broker.Properties != nil, Running: ondisk.HeldByWriter(o.app.FS, d.Path)}
		dir.Missing, dir.Offline = d.Missing(), d.Offline()
		dir.Cluster, dir.ClusterErr = d.Cluster()
		if !dir.Running {
			dir.Overflows = d.Overflows()
		}
		if errors.Is(dir.ClusterErr, brokermeta.ErrNone) {
			r.doubt = "no " + brokermeta.DirName + " was found; pass all log directories of the broker"
		}
		r.broker, r.running = r.broker || dir.Broker && len(o.topics) == 0, r.running || dir.Running
		dirs = append(dirs, dir)
	}
	findings, err := health.Check(o.app.FS, dirs, o.app.Broker.Properties)
	for _, f := range findings {
		p, _ := layout.ParseDir(cmp.Or(f.Partition, f.File))
		if len(o.topics) > 0 && !slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Topic == p.Topic }) {
			continue
		}
		if err := take(f); err != nil {
			return err
		}
	}
	return err
}

func (o *verifyOptions) all(ctx context.Context, s *selection.Selection) error {
	withDir := len(s.Homes()) > 1
	o.checked = func(t logdir.Target, one seglog.VerifyReport) {
		if withDir {
			o.noteOffsets(ctx, t, o.app.Shown(t.Path), one)
		} else {
			o.noteOffsets(ctx, t, filepath.Base(t.Path), one)
		}
	}
	r, err := o.checkAll(ctx, s, func(f health.Finding) error { return o.problem(f, withDir) })
	if err != nil {
		return err
	}
	if err := o.print(r); err != nil {
		return err
	}
	if r.separated {
		o.app.Suggest(health.PutJournalBack)
	}
	for _, fetch := range r.fetches.List {
		suggestFetch(o.app, fetch)
	}
	for _, fix := range r.fixes.List {
		// repair rebuilds the indexes too.
		repair := strings.Replace(fix, "logtool reindex", "logtool repair", 1) + " --yes"
		if !slices.ContainsFunc(r.fixes.List, func(other string) bool { return strings.HasPrefix(other, repair) }) {
			o.app.Suggest(fix)
		}
	}
	return r.Result()
}

// Result returns the error that sets the exit status, or nil if nothing is wrong.
func (r *DirReport) Result() error {
	switch {
	case r.Problems > 0:
		return app.Silent(app.ErrDamage)
	case r.Failed > 0:
		return fmt.Errorf("%s could not be checked", app.Plural(int64(r.Failed), "partition", "partitions"))
	}
	return nil
}

// MissingText states whether records are missing.
func (r *DirReport) MissingText() string {
	switch {
	case len(r.lost.List) > 0:
		return "records are missing or damaged in " + r.lost.String()
	case len(r.offline.List) > 0:
		return "records may be missing: a server does not serve " + r.offline.String()
	case r.Failed > 0:
		return "records may be missing in the partitions that could not be checked"
	case len(r.absent.List) > 0:
		return "records may be missing: there is no directory of " + r.absent.String()
	case r.separated:
		return "the newest records may be missing: the journal is not here"
	case r.journal:
		return "the newest records may be only in the journal: run logtool replay first"
	case r.offloaded:
		return "no local records are missing; the offloaded segments are checked only with --remote"
	case r.repaired:
		return "no new loss; .cut files show an earlier repair"
	case r.gaps > 0:
		return "no new loss; " + app.Plural(r.gaps, "gap", "gaps") + " in the offsets may come from compaction, an erasure or an earlier repair"
	}
	return "no records are missing"
}

// Starts reports whether the broker will start, as a JSON value and as a sentence.
func (r *DirReport) Starts() (word, text string) {
	switch {
	case !r.broker:
		return "", ""
	case len(r.stops.List) > 0:
		return "no", "the broker will not start, because of " + r.stops.String()
	case r.running:
		return "running", "a broker or another writer is running"
	case r.doubt != "":
		return "unknown", "cannot determine whether the broker starts: " + r.doubt
	case len(r.lost.List) > 0:
		return "yes", "the broker will start, but may truncate damaged logs and reuse offsets: repair them first"
	}
	return "yes", "the broker will start, as far as its files show"
}

func (o *verifyOptions) print(r *DirReport) error {
	out := o.app.Out
	word, starts := r.Starts()
	if out.JSON() {
		obj := out.Object("directory_summary").Int("partitions", int64(r.Partitions)).
			Int("damaged_partitions", int64(len(r.damaged.List))).Int("unchecked_partitions", int64(r.Failed)).
			Int("segments", r.segments).Int("batches", r.batches).Int("records", r.records).Int("bytes", r.bytes).
			Int("problems", r.Problems).Int("warnings", r.Warnings).Int("notes", r.notes).Bool("records_missing", len(r.lost.List) > 0)
		obj.Flag("records_may_be_missing", len(r.absent.List)+len(r.offline.List) > 0 || r.separated || r.Failed > 0)
		if obj.Flag("offloaded_unchecked", r.offloaded); word != "" {
			obj.String("broker_starts", word)
		}
		return out.Emit(obj)
	}
	o.printPadding()
	partitions := app.Plural(int64(r.Partitions), "partition", "partitions")
	out.Linef("checked %s, %s, %s, %s", partitions,
		app.Plural(r.segments, "segment", "segments"), app.Plural(r.batches, "batch", "batches"), app.Plural(r.records, "record", "records"))
	if out.Linef("%s", r.MissingText()); starts != "" {
		out.Linef("%s", starts)
	}
	switch problems := app.Plural(r.Problems, "problem", "problems"); {
	case len(r.damaged.List) > 0:
		return out.Linef("%s in %d of %s", problems, len(r.damaged.List), partitions)
	case r.Problems > 0:
		return out.Linef("%s", problems)
	case r.Failed > 0 || word == "no":
		return out.Flush()
	}
	return o.printOK(r.Warnings)
}

// suggestFetch prints the result of repairadvice.FetchFirst. It is no "try:" line, because it cannot be run as it is.
func suggestFetch(a *app.App, fetch string) {
	if fetch != "" && !a.Quiet {
		fmt.Fprintf(a.StderrAfterOut(), "first, if there is a backup: %s  # without --remote, the damaged or missing records are given up\n", fetch)
	}
}
