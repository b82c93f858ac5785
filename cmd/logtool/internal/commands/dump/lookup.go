package dump

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/files/trace"
)

func newLookupCommand(a *app.App) *cobra.Command {
	opts := lookupOptions{app: a}
	cmd := &cobra.Command{
		Use:   "lookup DIR [OFFSET]",
		Short: "show how an offset or a time is found",
		Long: `Find an offset or a time and show each step of the library's search: the segment, the
index entries, the batches read, and the check of the batch that has the record. Then print
the record as it is stored, and whether its transaction is aborted or still open. The text
shows only the beginning of a long key or value, and JSON has all of it.

--cache adds the position cache, which starts empty, as in a program that has just opened
the log. OFFSET is short for --offset OFFSET, and @TIME for --time TIME. -N needs the flag.

For an offloaded segment, and for the URL of a partition in a store, it also shows each
request of the search with its bytes.`,
		Example:           "  logtool lookup orders-0 41500\n  logtool lookup orders-0 --time 2026-09-01T12:00:00Z\n  logtool lookup s3://bucket/prefix/orders-0 --offset 41500",
		GroupID:           app.GroupInspect,
		Args:              opts.parseArgs,
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 found, 1 could not read, 2 usage, 3 damage found, 4 no such offset or time."),
		RunE:              func(_ *cobra.Command, args []string) error { return opts.run(args[0]) },
	}
	cmd.Flags().Var(app.NewOffsetFlag(&opts.offset, a.Now), "offset", "the `OFFSET` to find: N, start, or -N from the end")
	cmd.Flags().StringVar(&opts.time, "time", "", "the first record at or after `TIME`, such as 'yesterday 10:00' or -2h")
	cmd.Flags().BoolVar(&opts.cache, "cache", false, "search through the position cache, and show its steps")
	return cmd
}

type lookupOptions struct {
	app    *app.App
	offset app.OffsetFlag
	time   string
	cache  bool
}

// parseArgs accepts an offset or @TIME after DIR, in place of a flag.
func (o *lookupOptions) parseArgs(cmd *cobra.Command, args []string) error {
	if len(args) < 2 || o.offset.IsSet() || o.time != "" {
		return app.OneArg("DIR")(cmd, args)
	}
	if at, isTime := strings.CutPrefix(args[1], "@"); isTime {
		o.time = at
	} else if cmd.Flags().Set("offset", args[1]) != nil {
		return fmt.Errorf("unexpected argument %q after DIR: want an offset, or @TIME", args[1])
	}
	return app.OneArg("OFFSET")(cmd, args[1:])
}

func (o *lookupOptions) run(dir string) error {
	dir, err := selection.OnePath(o.app, dir)
	if err != nil {
		return err
	}
	var timestamp int64
	byTime := o.time != ""
	if byTime == o.offset.IsSet() {
		return app.UsageErrorf("want either --offset or --time")
	}
	if byTime {
		if timestamp, err = app.ParseTime(o.time, o.app.Now()); err != nil {
			return app.UsageErrorf("--time %s: %v", o.time, err)
		}
		o.app.NoteTime(o.time, timestamp)
	}
	for again := maxLooks; ; again-- {
		err := o.look(dir, byTime, timestamp)
		if !ondisk.ChangedConcurrently(err) || again == 0 {
			return err
		}
		o.app.Verbosef("retrying: %v", err)
	}
}

// maxLooks is how often the lookup is retried if a writer deletes or truncates files concurrently.
const maxLooks = 10

func (o *lookupOptions) look(dir string, byTime bool, timestamp int64) error {
	defer o.app.Pin(dir)()
	open := o.app.OpenLog
	if o.cache {
		open = o.app.OpenLogWithCache
	}
	log, err := open(dir)
	if err != nil {
		return err
	}
	defer log.Close()
	p, err := o.search(log, byTime, timestamp)
	if p == nil {
		return err
	}
	found := err == nil
	if r := &p.result; found && r.record != nil {
		r.aborted, r.open, err = logreader.OutcomeAt(o.app.Context(), log, r.record.Offset)
		if ondisk.ChangedConcurrently(err) {
			return err
		}
	}
	return cmp.Or(p.print(found), err)
}

// Step is a step of a look-up, with the name and the text that logtool lookup prints for it.
type Step struct {
	trace.Step
	Name, Text string
}

// Lookup finds an offset or a time in a log, as logtool lookup does. It may return steps with an error.
func Lookup(a *app.App, log *seglog.Log, what app.OffsetFlag) (steps []Step, err error) {
	p, err := (&lookupOptions{app: a, offset: what}).search(log, what.Base == app.OffsetAtTime, what.N)
	if p != nil {
		for _, line := range p.lines {
			steps = append(steps, line.Step)
		}
	}
	return steps, err
}

// search returns the described steps, or nil if there are none to show.
func (o *lookupOptions) search(log *seglog.Log, byTime bool, timestamp int64) (*stepPrinter, error) {
	dir := log.Dir()
	segments, err := o.app.Segments(log)
	if err != nil {
		return nil, err
	}
	var steps []trace.Step
	search := func() {
		if byTime {
			steps, err = findTime(log, timestamp)
		} else {
			steps, err = o.findOffset(log)
		}
	}
	stored := o.app.InStore(dir)
	if stored == nil {
		search()
	} else if requests := stored.Requests(search); len(steps) > 0 {
		at := len(steps) // they belong before the last scan
		for at > 0 && (steps[at-1].Kind == trace.Found || steps[at-1].Kind == trace.Scan) {
			at--
		}
		steps = slices.Insert(steps, at, requests...)
	}
	if len(steps) == 0 || ondisk.ChangedConcurrently(err) || errors.Is(err, seglog.ErrRemoteUnavailable) && !o.app.HasStore(dir) {
		return nil, err
	}
	if !o.cache {
		steps = slices.DeleteFunc(steps, func(s trace.Step) bool { return s.Kind == trace.CacheUnusable })
	}
	p := &stepPrinter{app: o.app, segments: int64(len(segments)), inStore: stored != nil, lone: o.app.IsLoneSegment(dir)}
	p.describeAll(steps)
	return p, err
}

func (o *lookupOptions) findOffset(log *seglog.Log) ([]trace.Step, error) {
	offset, found, err := o.offset.Resolve(log)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, app.NotFoundf("no record at or after %s", strings.TrimPrefix(o.offset.Text, "@"))
	}
	steps, err := trace.Get(log, offset)
	if !errors.Is(err, seglog.ErrNoRecord) {
		return steps, err
	}
	switch answer, ok := answerOf(steps); {
	case !ok:
		return steps, app.NotFoundf("no record at or after offset %d", offset)
	case answer.Control != nil:
		return steps, app.NotFoundf("offset %d is a control record: consumers skip it", offset)
	default:
		return steps, app.NotFoundf("no record at offset %d: the next one is at %d", offset, answer.Offset)
	}
}

func findTime(log *seglog.Log, timestamp int64) (steps []trace.Step, err error) {
	if timestamp >= 0 {
		steps, err = trace.OffsetForTime(log, timestamp)
	} else if at, found, failed := log.OffsetAtOrAfter(time.UnixMilli(timestamp)); found {
		// The indexes hold no time before 1970, so the library has read the log up to the answer.
		steps, err = trace.Get(log, at.Offset)
	} else {
		err = failed
	}
	if _, ok := answerOf(steps); ok || err != nil {
		return steps, err
	}
	// The largest timestamp of a segment may be that of a deleted record, so this needs a search too.
	latest, found, err := log.OffsetForTime(seglog.MaxTimestamp)
	if err != nil || !found {
		return steps, app.NotFoundf("no record at or after %s", app.TimeText(timestamp))
	}
	return steps, app.NotFoundf("no record at or after %s: the latest timestamp is %s", app.TimeText(timestamp), app.TimeText(latest.Timestamp))
}

func answerOf(steps []trace.Step) (trace.Step, bool) {
	if n := len(steps); n > 0 && steps[n-1].Kind == trace.Found {
		return steps[n-1], true
	}
	return trace.Step{}, false
}
