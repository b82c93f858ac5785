package stat

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

type lsOptions struct {
	span   app.Range
	all    bool
	topics []string
}

func newLsCommand(a *app.App) *cobra.Command {
	var opts lsOptions
	cmd := &cobra.Command{
		Use:   "ls PATH...",
		Short: "list the segments of a log, or the partitions of a log directory",
		Long: `List the segments of a log, or the partitions of a log directory. Nothing is written,
so a writer or a broker may be running.

RECORDS includes transaction markers. ls counts them in compacted segments, and elsewhere
until it has read 64 MiB without a gap in the offsets. Beyond that it shows the number of
offsets. In a store it counts only 64 MiB of compacted segments, and marks further ones with <=.
In JSON, records is always the number of offsets. stored_records is added where
the count is lower.

If the log starts within a segment, STATE says where, and RECORDS counts what cat prints
of it. JSON has these as log_start_offset and readable_records.

LAST TIME is the largest timestamp. INDEX and TIMEINDEX are numbers of entries. For a
compacted log, STATE shows which segments are clean and which are dirty. For a log directory,
CLEANED TO is the first dirty offset and DIRTY is the size that awaits compaction.

For a tiered log, TIER says where each segment is: local, both or remote. SEGMENTS and SIZE
count the local disk, and OFFLOADED is the size that is only in the store. A PATH may be the
URL of a store or of a partition in it. There, TIER is backup for a segment that is not tiered.

A PATH may be kafka://HOST:PORT[/TOPIC]. A broker tells only of whole partitions, and not of
their segments or their compaction. END is then the high watermark.

On a terminal the table is narrowed to 100 columns: headings get shorter, and then columns are
left out, first those that say nothing. The empty partitions of internal topics share one row,
unless --all or --topic is given. A pipe and JSON always get every row and column.`,
		Example: `  logtool ls orders-0
  logtool ls /var/lib/kafka/data
  logtool ls kafka://localhost:9092/orders
  logtool ls s3://bucket/prefix/orders-0
  logtool ls orders-0 -o json | jq -s 'map(.size) | add'`,
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged at its end or too damaged to\n" +
			"read, 4 no such offset."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(a, args) },
	}
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.span.AddFlags(cmd, a.Now)
	cmd.Flags().BoolVar(&opts.all, "all", false, "also list leftovers, checkpoints and foreign files; in a log directory, other directories and each empty internal partition")
	return cmd
}

func (o *lsOptions) run(a *app.App, args []string) error {
	s, err := selection.SelectWhole(a, args, o.topics)
	switch {
	case err != nil:
		return err
	case s.Single && s.Logs[0].Broker == nil:
		return o.segments(a, s.Logs[0].Path)
	case o.span.IsSet():
		return app.UsageErrorf("--from and --to need a single partition, but %s selects several", s)
	}
	return listPartitions(s, o.all, a.StdoutTerminal && !a.Out.JSON() && !o.all && len(o.topics) == 0)
}

func (o *lsOptions) segments(a *app.App, dir string) error {
	defer a.Pin(dir)()
	log, err := a.OpenLog(dir)
	if err != nil {
		return err
	}
	defer log.Close()
	segments, err := a.Segments(log)
	if err != nil {
		return err
	}
	from, to := int64(0), int64(math.MaxInt64)
	if o.span.IsSet() {
		if from, to, err = o.span.Resolve(log); err != nil {
			return err
		}
	}
	l := listing{app: a, dir: dir, log: log, start: log.Offsets().Start}
	if d, err := log.Dirtiness(); err == nil && d.FirstDirty > log.Tiers().LocalStart {
		l.firstDirty, l.compacted = d.FirstDirty, true
	}
	if err := l.segments(segments, from, to); err != nil {
		return err
	}
	if o.all && a.InStore(dir) == nil {
		if err := l.files(segments); err != nil {
			return err
		}
	}
	return damageMet(log, dir)
}

// damageMet returns an error for damage that was found when the log was opened.
func damageMet(log *seglog.Log, dir string) error {
	stats, err := log.Stats()
	if err != nil || len(stats.Recovery.Damaged) == 0 {
		return err
	}
	return app.Hint(app.Damagef("%v", stats.Recovery.Damaged[0]), "logtool verify "+typed.ShellWord(dir))
}

// listing is one run of ls.
type listing struct {
	app *app.App
	dir string
	log *seglog.Log
	it  record.Iterator

	start      int64 // the log start offset
	compacted  bool
	firstDirty int64 // if compacted
	gapless    int64 // the bytes read since the last segment with an unused offset
	downloaded int64
}

func (l *listing) segments(segments []seglog.SegmentInfo, from, to int64) error {
	out := l.app.Out
	columns := []app.Column{app.Right("BASE OFFSET").Or("BASE"), app.Right("NEXT OFFSET").Or("NEXT"), app.Right("RECORDS"), app.Right("SIZE"), app.Right("INDEX"),
		app.Right("TIMEINDEX"), app.Left("FIRST TIME"), app.Left("LAST TIME"), app.Left("STATE")}
	tiered := slices.ContainsFunc(segments, func(s seglog.SegmentInfo) bool { return s.Remote || s.Offloaded })
	if tiered {
		columns = append(columns, app.Left("TIER"))
	}
	table := out.Table(columns...)
	for _, s := range segments {
		empty := s.NextOffset == s.BaseOffset
		if s.BaseOffset >= to || s.NextOffset <= from && !empty || empty && s.BaseOffset < from {
			continue
		}
		first, err := l.firstTime(s)
		if err != nil {
			return err
		}
		records, bound, err := l.records(s)
		if err != nil {
			return err
		}
		state := "sealed"
		if s.Active {
			state = "active"
		}
		part := l.part(s)
		shown, trimmed := records, s.BaseOffset < l.start
		if trimmed {
			shown, bound = l.readable(s, records)
		}
		if out.JSON() {
			obj := out.Object("segment").Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
				Int("records", s.LastOffset+1-s.BaseOffset).Int("size", s.Size).
				Int("index_entries", int64(s.IndexEntries)).Int("time_index_entries", int64(s.TimeIndexEntries)).
				Time("first_time", first).Time("last_time", s.MaxTimestamp).String("state", state)
			if part != "" {
				obj.String("compaction", part)
			}
			if records <= s.LastOffset-s.BaseOffset {
				obj.Int("stored_records", records)
			}
			if trimmed {
				obj.Int("log_start_offset", l.start)
			}
			if trimmed && !bound {
				obj.Int("readable_records", shown)
			}
			if tiered {
				obj.String("tier", tierOf(s))
			}
			if s.Remote {
				obj.Text("object", s.Object)
			}
			err = out.Emit(obj)
		} else {
			if part != "" {
				state += ", " + part
			}
			if trimmed {
				state += fmt.Sprint(", log starts at ", l.start)
			}
			count := fmt.Sprint(shown)
			if bound {
				count = "<=" + count
			}
			err = table.Row([]any{s.BaseOffset, s.NextOffset, count, out.Size(s.Size), s.IndexEntries,
				s.TimeIndexEntries, app.TimeTextSeconds(first), app.TimeTextSeconds(s.MaxTimestamp), state, tierOf(s)}[:len(columns)]...)
		}
		if err != nil {
			return err
		}
	}
	if out.JSON() {
		return nil
	}
	defer fit(l.app, table, "TIMEINDEX", "INDEX", "FIRST TIME", "NEXT OFFSET")()
	return table.Flush()
}

// fit narrows a table that goes to a terminal. Call the result after the table is printed: it names the columns
// that were left out.
func fit(a *app.App, table *app.Table, expendable ...string) (explain func()) {
	var removed []string
	if a.StdoutTerminal && !a.Out.JSON() {
		removed = table.Fit(expendable...)
	}
	return func() {
		if len(removed) > 0 && !a.Quiet {
			a.Notef("no room for %s; add \"| cat\" to see all columns", strings.Join(removed, ", "))
		}
	}
}

// part reports whether a segment of a compacted log is clean, dirty or partly clean.
func (l *listing) part(s seglog.SegmentInfo) string {
	switch {
	case !l.compacted || s.Active:
		return ""
	case s.NextOffset <= l.firstDirty:
		return "clean"
	case s.BaseOffset < l.firstDirty:
		return "partly clean"
	}
	return "dirty"
}

// firstTime is the timestamp of the first record of a segment, if there is one on the local disk.
func (l *listing) firstTime(s seglog.SegmentInfo) (int64, error) {
	if s.Offloaded {
		return record.NoTimestamp, nil
	}
	path := ondisk.LogPath(l.app.FS, l.dir, s)
	f, size, err := l.app.OpenFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		// A writer has deleted it since it was listed.
		return record.NoTimestamp, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var w segment.Walker
	w.Reset(f, s.BaseOffset, 0, size)
	if !w.Next() || w.Part().Kind != segment.Whole {
		return record.NoTimestamp, w.Err()
	}
	b, err := w.Batch()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	// A batch that compaction has emptied, or that does not decode, has no first record.
	if l.it.Reset(b) != nil || !l.it.Next() {
		return record.NoTimestamp, nil
	}
	return l.it.Record().Timestamp, nil
}

// files lists the other files in the directory, with a description of each.
func (l *listing) files(segments []seglog.SegmentInfo) error {
	entries, err := l.app.FS.ReadDir(l.dir)
	if err != nil {
		return err
	}
	live := map[int64]bool{}
	for _, s := range segments {
		live[s.BaseOffset] = true
	}
	out := l.app.Out
	table := out.Table(app.Left("FILE"), app.Right("SIZE"), app.Left("WHAT"))
	rows := 0
	for _, e := range entries {
		what, class := describe(e, live)
		if what == "" {
			continue
		}
		size := int64(0)
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
		}
		if out.JSON() {
			err = out.Emit(out.Object("file").Bytes("name", []byte(e.Name())).Int("size", size).String("class", class).String("what", what))
		} else {
			rows++
			err = table.Row(app.Escaped(e.Name()), out.Size(size), what)
		}
		if err != nil {
			return err
		}
	}
	if rows == 0 {
		return nil
	}
	if err := out.Linef(""); err != nil {
		return err
	}
	return table.Flush()
}

// describe returns a description and a class for a directory entry, or "" if it is part of a listed
// segment.
func describe(e fs.DirEntry, live map[int64]bool) (what, class string) {
	f, ok := layout.ParseFile(e.Name())
	_, cut := layout.CutOf(e.Name())
	switch {
	case e.Name() == layout.TiersName:
		return "list of remote segments", "state"
	case e.Name() == layout.TiersSpareName:
		return "space for the next list of remote segments", "state"
	case e.Name() == layout.OffloadedName:
		return "keeps Kafka from loading a log with offloaded segments", "state"
	case e.Name() == layout.RemoteCacheName:
		return "cache of remote segments", "state"
	case !e.Type().IsRegular():
		return "not a regular file: ignored", "foreign"
	case !ok && cut:
		return "saved by recovery or repair: ignored", "cut"
	case !ok && slices.ContainsFunc(layout.AddedFiles, func(a layout.Added) bool { return a.Matches(e.Name(), layout.InLog) }):
		return "seglog's own state", "state"
	case !ok:
		return "not a file of a log: ignored", "foreign"
	case f.State != layout.Live:
		return fmt.Sprintf("%s, %s: a leftover", f.Kind, f.State), "leftover"
	case f.Kind == layout.Snapshot, !f.Kind.Segment():
		return f.Kind.String(), "state"
	case !live[f.Base]:
		return fmt.Sprintf("%s without a log", f.Kind), "orphan"
	}
	return "", ""
}

// partitionFigures is what ls and stat print for one partition.
type partitionFigures struct {
	seglog.Stats
	tiers    seglog.Tiers
	lastTime int64

	compacted bool
	seglog.Dirtiness
}

// figuresOf returns what is known of a log without reading its batches.
func figuresOf(a *app.App, log *seglog.Log) (f partitionFigures, err error) {
	f.lastTime = record.NoTimestamp
	f.Stats, f.tiers, err = statsOf(a, log)
	if err != nil {
		return f, err
	}
	if f.tiers.OffloadedSegments > 0 || a.InStore(log.Dir()) != nil { // a search might need the store
		var segments []seglog.SegmentInfo
		segments, err = a.Segments(log)
		f.lastTime = lastTimeOf(segments)
	} else if newest, found, failed := log.OffsetForTime(seglog.MaxTimestamp); found {
		f.lastTime = newest.Timestamp
	} else {
		err = failed
	}
	// Ignore the error here: verify and compact report it.
	if d, derr := log.Dirtiness(); derr == nil && d.FirstDirty > log.Tiers().LocalStart {
		f.Dirtiness, f.compacted = d, true
	}
	if damaged := f.Recovery.Damaged; err == nil && len(damaged) > 0 {
		err = damaged[0]
	}
	return f, err
}

// clean formats the first dirty offset and the dirty size.
func (f *partitionFigures) clean(out *app.Output) (to, dirty string) {
	if !f.compacted {
		return "-", "-"
	}
	return fmt.Sprint(f.FirstDirty), out.Size(f.DirtyBytes)
}

// listPartitions prints one line per partition and, if all is set, one per other directory. With fold,
// the empty internal partitions share one line.
func listPartitions(s *selection.Selection, all, fold bool) error {
	out := s.App.Out
	columns := []app.Column{app.Left("TOPIC"), app.Right("PARTITION").Or("PART"), app.Right("START"), app.Right("END"),
		app.Right("SEGMENTS").Or("SEGS").Usually("-"), app.Right("SIZE"), app.Right("CLEANED TO").Or("CLEANED").Usually("-"),
		app.Right("DIRTY").Usually("-"), app.Left("LAST TIME"), app.Left("STATE").Usually(layout.Live.String())}
	tiered := slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return s.App.IsTiered(t.Path) })
	if tiered {
		columns = append(columns, app.Right("LOCAL START"), app.Right("OFFLOADED"))
	}
	if len(s.Dirs) > 1 {
		columns = append(columns, app.Left("DIRECTORY"))
	}
	brokers, err := askBrokers(s)
	if err != nil {
		return err
	}
	table := out.Table(columns...)
	var folded []string                        // the topic of each such partition
	for _, late := range []bool{false, true} { // a broker's internal topics have dozens of partitions
		for _, t := range s.Logs {
			if late != (t.Broker != nil && t.Internal()) {
				continue
			}
			f, unread := readPartition(s, t, brokers)
			if fold && unread == nil && t.Implicit && t.Internal() && f.Start == f.End && f.Size <= 0 {
				folded = append(folded, t.Topic)
			} else if err := listPartition(s, table, t, tiered, f, unread); err != nil {
				return err
			}
		}
	}
	if len(folded) > 0 {
		of := "internal topics"
		if topics := app.Unique(folded); len(topics) == 1 {
			of = topics[0]
		}
		count := app.Plural(int64(len(folded)), "empty partition", "empty partitions")
		table.Row(app.Styled(app.Dim, fmt.Sprintf("(%s of %s; --all lists each)", count, of)))
	}
	for _, d := range s.Dirs {
		for _, o := range d.Others {
			if all && out.JSON() {
				out.Emit(out.Object("directory").String("name", o.Name).String("state", o.State))
			} else if all {
				table.Row(o.Name, "-", "-", "-", "-", "-", "-", "-", "-", o.State)
			}
		}
	}
	defer fit(s.App, table, "CLEANED TO", "SEGMENTS", "DIRTY", "LOCAL START", "LAST TIME")()
	return app.EndTable(out, table, len(s.Logs), s.Unread())
}

func readPartition(s *selection.Selection, t logdir.Target, brokers brokerFigures) (f partitionFigures, err error) {
	f.lastTime = record.NoTimestamp
	var log *seglog.Log
	if t.Broker != nil {
		f, err = brokers.of(t.Broker)
	} else if log, err = logdir.OpenTarget(s.App, t); err == nil {
		f, err = figuresOf(s.App, log)
		log.Close()
	}
	return f, err
}

// listPartition prints the results of readPartition.
func listPartition(s *selection.Selection, table *app.Table, t logdir.Target, tiered bool, f partitionFigures, err error) error {
	state, style := layout.Live.String(), app.Style("")
	if err != nil {
		if state, style = s.CannotRead(t, err), app.Bad; state == layout.Deleted.String() {
			return nil
		}
	}
	out, topic, directory := s.App.Out, cmp.Or(t.Topic, t.Path), ""
	if len(s.Dirs) > 1 {
		directory = s.App.Shown(filepath.Dir(t.Path))
	}
	if !out.JSON() {
		to, dirty := f.clean(out)
		size := "-"
		if f.Size >= 0 {
			size = out.Size(f.Size)
		}
		cells := []any{topic, t.Partition, f.Start, f.End, app.OrDash(int64(f.Segments)), size, to, dirty, app.TimeTextSeconds(f.lastTime), app.Styled(style, state)}
		if tiered {
			cells = append(cells, f.tiers.LocalStart, out.Size(f.tiers.OffloadedBytes))
		}
		return table.Row(append(cells, directory)...)
	}
	obj := out.Object("partition").String("topic", topic).Int("partition", int64(t.Partition)).
		Int("start_offset", f.Start).Int("end_offset", f.End)
	app.OptionalInt(obj, "segments", int64(f.Segments))
	app.OptionalInt(obj, "size", f.Size)
	obj.Time("last_time", f.lastTime).String("state", state)
	if f.compacted {
		obj.Int("cleaned_to", f.FirstDirty).Int("clean_size", f.CleanBytes).Int("dirty_size", f.DirtyBytes)
	} else {
		obj.Null("cleaned_to")
	}
	if addTierKeys(obj, f.tiers); directory != "" {
		obj.Text("directory", directory)
	}
	return out.Emit(obj)
}
