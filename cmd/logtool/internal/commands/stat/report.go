package stat

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/repair"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/txn"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/htmlreport"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog"
)

type reportOptions struct {
	app    *app.App
	file   string
	topics []string
	values bool
	page   htmlreport.Page
}

func newReportCommand(a *app.App) *cobra.Command {
	opts := reportOptions{app: a}
	cmd := &cobra.Command{
		Use:   "report PATH...",
		Short: "write an HTML page with findings and charts",
		Long: `Write one HTML page that needs no network. It starts with the findings of verify and the
commands that fix them. It shows the free disk space. Charts show sizes and growth, segments,
clean and dirty parts, records per minute, batch sizes, compression, the heaviest keys and
the lag of each group. Open transactions are listed.

The page holds names of topics and groups, and the heaviest keys. It holds no values
unless you pass --values. Every record is read, and nothing in the logs is changed.
The records of offloaded segments are read only with --remote.`,
		Example:           "  logtool report /var/lib/kafka/data --html report.html\n  logtool report /var/lib/kafka/data --topic orders --values --html orders.html",
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 written, 1 could not read or write, 2 usage, 3 written, and damage was found,\n4 no such topic."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	cmd.Flags().StringVar(&opts.file, "html", "", "the `FILE` to write; - is standard output")
	cmd.Flags().BoolVar(&opts.values, "values", false, "include the last value of each of the heaviest keys")
	selection.AddTopicFlag(cmd, &opts.topics)
	cobra.CheckErr(cmd.MarkFlagRequired("html"))
	return cmd
}

func (o *reportOptions) run(ctx context.Context, args []string) error {
	if ondisk.IsLogFile(o.file) || filepath.Ext(o.file) == ".properties" {
		return app.UsageErrorf("--html %s would overwrite a file of a log or a broker", o.file)
	}
	if _, err := o.app.FS.Stat(filepath.Dir(o.file)); err != nil { // fail before minutes of reading
		return err
	}
	s, err := selection.SelectWhole(o.app, args, o.topics)
	if err != nil {
		return err
	}
	o.page = htmlreport.Page{Title: strings.Join(args, " "), MadeMs: o.app.Now().UnixMilli()}
	checked, err := o.addFindings(ctx, s)
	if err != nil {
		return err
	}
	if checked.Failed > 0 && checked.Failed == checked.Partitions && checked.Problems == 0 {
		return checked.Result()
	}
	s.Single = false // damage belongs on the page, and does not end the command
	if err := o.addTopics(ctx, s); err != nil {
		return err
	}
	o.addFreeSpace(s)
	o.incomplete("lags", o.addLags(ctx, s))
	o.incomplete("transactions", o.addTransactions(ctx, s))
	if err := app.Interrupted(ctx); err != nil {
		return err
	}
	return cmp.Or(o.write(checked), checked.Result())
}

func (o *reportOptions) write(checked *repair.DirReport) error {
	html, err := o.page.HTML()
	out := o.app.Out
	switch {
	case err != nil:
		return err
	case o.file == "-":
		_, err = out.Write(html)
		return err
	}
	if err := os.WriteFile(o.file, html, 0o600); err != nil {
		return err
	}
	if out.JSON() {
		return out.Emit(out.Object("report").Text("file", o.file).Int("problems", checked.Problems).Int("warnings", checked.Warnings))
	}
	return out.Linef("wrote %s: %s, %s", o.file, app.Plural(checked.Problems, "problem", "problems"), app.Plural(checked.Warnings, "warning", "warnings"))
}

// incomplete warns, on stderr and on the page, that a section is incomplete.
func (o *reportOptions) incomplete(part string, err error) {
	if err != nil {
		text := fmt.Sprintf("the %s are incomplete: %v", part, err)
		o.page.Notes = append(o.page.Notes, text)
		o.app.Warnf("%s", text)
	}
}

func (o *reportOptions) addFindings(ctx context.Context, s *selection.Selection) (*repair.DirReport, error) {
	const most = 200 // of each severity
	listed := map[seglog.Severity]int{}
	r, err := repair.VerifyAll(ctx, s, o.topics, func(f health.Finding) error {
		if listed[f.Severity]++; f.Severity != seglog.Note && listed[f.Severity] <= most {
			o.page.Findings = append(o.page.Findings, htmlreport.Finding{
				Severity: f.Severity.String(), File: filepath.Join(f.Partition, f.File), Text: f.Text(),
				Fix: o.app.WithRemote(f.Fix), Fetch: f.Fetch,
			})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if more := r.Problems + r.Warnings - int64(len(o.page.Findings)); more > 0 {
		o.page.Notes = append(o.page.Notes, fmt.Sprintf("logtool verify lists %s more findings", app.Commas(more)))
	}
	slices.SortStableFunc(o.page.Findings, func(a, b htmlreport.Finding) int { return strings.Compare(a.Severity, b.Severity) })
	o.page.Damaged, o.page.Missing = r.Damaged(), r.MissingText()
	_, o.page.Starts = r.Starts()
	return r, nil
}

func pageFigures(sum *logSums) htmlreport.Figures {
	return htmlreport.Figures{Partitions: sum.partitions, Segments: sum.segments, Size: sum.size, Records: sum.records,
		OffloadedSize: sum.offloadedSize, CleanSize: sum.clean, DirtySize: sum.dirty, Scan: sum.scan}
}

func (o *reportOptions) addTopics(ctx context.Context, s *selection.Selection) error {
	sums, err := surveyAll(ctx, s, true, o.values)
	if err != nil {
		return err
	}
	o.incomplete("figures", s.Unread())
	if sums.unread > 0 {
		o.page.Notes = append(o.page.Notes, fmt.Sprintf("the figures of records leave out %s; --remote reads them", app.Plural(sums.unread, "offloaded segment", "offloaded segments")))
	}
	use, err := measureDiskUse(ctx, s)
	if err != nil {
		return err
	}
	o.page.Total, o.page.UntilMs = pageFigures(&sums.logSums), use.until
	for _, u := range use.topics {
		if len(u.logs) == 0 {
			continue
		}
		topic := htmlreport.Topic{Name: u.name, Figures: pageFigures(sums.topics[u.logs[0].Topic]),
			LastHour: u.lastHour, PerHour: u.perHour, Retention: u.retentionText(), DueInDay: u.dueInDay, Held: u.held.String()}
		for _, l := range u.logs {
			log := htmlreport.Log{Name: l.Name()}
			for _, s := range l.segments {
				state := cmp.Or(s.part, "sealed")
				if s.Active {
					state = "active"
				} else if s.Offloaded {
					state = "offloaded"
				} else if s.Remote {
					state = "local and remote"
				}
				log.Segments = append(log.Segments, htmlreport.Segment{Base: s.BaseOffset, Next: s.LastOffset + 1, FirstMs: s.first, LastMs: s.MaxTimestamp, Size: s.Size, State: state})
			}
			topic.Logs = append(topic.Logs, log)
		}
		o.page.Topics = append(o.page.Topics, topic)
	}
	return nil
}

func (o *reportOptions) addFreeSpace(s *selection.Selection) {
	for _, d := range s.Homes() {
		if free, err := o.app.FS.FreeSpace(d.Path); err == nil && o.app.InStore(d.Path) == nil {
			o.page.Free = append(o.page.Free, htmlreport.Free{Directory: d.Path, Bytes: free})
		}
	}
}

// addLags sums the lags of each group by topic, over the selected partitions.
func (o *reportOptions) addLags(ctx context.Context, s *selection.Selection) error {
	var homes []string
	hasOffsets := false
	for _, d := range s.Homes() {
		homes = append(homes, d.Path)
		hasOffsets = hasOffsets || slices.ContainsFunc(d.Partitions, func(p layout.Dir) bool { return p.Topic == offsetslog.Topic })
	}
	if !hasOffsets {
		return nil
	}
	d, err := offsets.OpenReadOnly(ctx, o.app, strings.Join(homes, ","))
	if err != nil {
		return err
	}
	selected := map[layout.Dir]bool{}
	for _, t := range s.Logs {
		selected[t.Dir] = true
	}
	groups, unread := d.Groups(ctx)
	if d.Missing() > 0 {
		unread = cmp.Or(unread, fmt.Errorf("%d partitions of %s are elsewhere", d.Missing(), offsetslog.Topic))
	}
	for _, g := range groups {
		lags, err := d.Lags(ctx, g.Group)
		unread = cmp.Or(unread, err)
		for _, l := range lags {
			if l.Lag >= 0 && selected[layout.Dir{Topic: l.Topic, Partition: l.Partition}] {
				o.page.AddLag(htmlreport.Lag{Group: app.Visible(g.Group), Topic: l.Topic, Lag: l.Lag, SinceMs: d.OldestUnread(ctx, l)})
			}
		}
	}
	return d.Close(unread)
}

func (o *reportOptions) addTransactions(ctx context.Context, s *selection.Selection) error {
	s.Damaged, s.Unreadable = 0, 0
	open, err := txn.OpenTransactions(ctx, s)
	for _, t := range open {
		o.page.Transactions = append(o.page.Transactions, htmlreport.Transaction{Log: t.Log.Name(), ID: app.Visible(t.ID), Status: string(t.Status),
			Producer: t.ProducerID, FirstOffset: t.FirstOffset, LastWriteMs: t.LastWrite})
	}
	return err
}
