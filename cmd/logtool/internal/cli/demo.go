package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
)

func newDemoCommand(a *app.App) *cobra.Command {
	demo := demo{app: a}
	return &cobra.Command{
		Use:   "demo [DIR]",
		Short: "create a small log and inspect it",
		Long: `Create a small log and inspect it with the other commands. Then commit the offsets of two
consumer groups, delete one of them, and compact the offsets topic.

The log is created in DIR, which must be empty or not exist, and is kept. Without DIR it
is created in a new temporary directory.`,
		Example:           "  logtool demo\n  logtool demo /tmp/demo",
		GroupID:           app.GroupTry,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not write."),
		RunE:              func(cmd *cobra.Command, args []string) error { return demo.run(cmd.Context(), args) },
	}
}

// demo is many users' first contact with the project. It explains each step and runs only commands that
// the user can repeat.
type demo struct {
	app *app.App
	dir string // the log's directory
}

// The log of the demo: the orders of a day, one every 10 seconds, a segment for
// each codec.
const (
	demoRecords = 8640
	demoEvery   = 10 * time.Second
	demoBatch   = 24
)

var (
	demoDay    = time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC)
	demoCodecs = []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd}
)

func (d *demo) run(ctx context.Context, args []string) error {
	root, err := d.root(args)
	if err != nil {
		return err
	}
	d.dir = filepath.Join(root, "orders-0")
	d.sayf("A seglog log is a directory of files in Apache Kafka's own format: here, partition 0")
	d.sayf("of a topic called orders. The demo writes one day of orders, with one segment for")
	d.sayf("each codec:")
	d.sayf("")
	d.sayf("  %s", d.dir)
	if err := d.write(ctx); err != nil {
		return err
	}
	err = d.showAll(ctx, []demoStep{
		{"Its segments. Each is a file of record batches with an index by offset and one by time:", []string{"ls", d.dir}},
		{"Two records:", []string{"cat", d.dir, "--from", "4321", "-n", "2", "--format", `%o  %T  %k  %v\n`}},
		{"How record 4321 is found, without reading what comes before it:", []string{"lookup", d.dir, "--offset", "4321"}},
		{"How the first order after noon is found:", []string{"lookup", d.dir, "--time", demoDay.Add(12 * time.Hour).Format(time.RFC3339)}},
		{"A check of every checksum, record and index entry:", []string{"verify", d.dir}},
	})
	if err != nil {
		return err
	}
	if err := d.showCompaction(ctx, root); err != nil {
		return err
	}
	d.next()
	return nil
}

// demoStep is a command, and the words that introduce it.
type demoStep struct {
	what string
	args []string
}

func (d *demo) showAll(ctx context.Context, steps []demoStep) error {
	for _, step := range steps {
		if err := d.show(ctx, step.what, step.args); err != nil {
			return err
		}
	}
	return nil
}

// root returns the directory to make the log in.
func (d *demo) root(args []string) (string, error) {
	if len(args) == 0 {
		return os.MkdirTemp("", "seglog-demo-")
	}
	entries, err := d.app.FS.ReadDir(args[0])
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return args[0], d.app.FS.MkdirAll(args[0], 0o755)
	case err != nil:
		return "", err
	case len(entries) > 0:
		return "", app.Hint(fmt.Errorf("%s is not empty", args[0]), "logtool demo without DIR, which uses a new directory")
	}
	return args[0], nil
}

// write makes the log.
func (d *demo) write(ctx context.Context) error {
	log, err := seglog.Open(d.dir, seglog.Options{Sync: seglog.SyncNever}) // Close syncs
	if err != nil {
		return err
	}
	var builder record.Builder
	for from := 0; from < demoRecords && err == nil; from += demoBatch {
		if err = app.Interrupted(ctx); err != nil {
			break
		}
		part := demoRecords / len(demoCodecs)
		if from > 0 && from%part == 0 {
			if _, err = log.Roll(); err != nil {
				break
			}
		}
		builder.Reset(record.BuilderOptions{Codec: demoCodecs[from/part]})
		for n := from; n < from+demoBatch; n++ {
			if err = builder.Append(demoOrder(n)); err != nil {
				break
			}
		}
		err = appendBuilt(log, &builder)
	}
	return errors.Join(err, log.Close())
}

func appendBuilt(log *seglog.Log, builder *record.Builder) error {
	b, err := builder.Build()
	if err == nil {
		_, err = log.AppendBatch(b, nil)
	}
	return err
}

// demoOrder is record n of the log, the same every time.
func demoOrder(n int) record.Record {
	items := [...]string{"espresso", "cappuccino", "croissant", "tea", "sandwich", "orange juice"}
	return record.Record{
		Timestamp: demoDay.Add(time.Duration(n) * demoEvery).UnixMilli(),
		Key:       fmt.Appendf(nil, "table-%d", n*7%23),
		Value:     fmt.Appendf(nil, `{"order":%d,"item":%q,"cents":%d}`, n, items[n*5%len(items)], 180+n*37%520),
		Headers:   []record.Header{{Key: "till", Value: strconv.AppendInt(nil, int64(n%3), 10)}},
	}
}

// sayf prints a line of narration: on stdout, or on stderr with -o json.
func (d *demo) sayf(format string, args ...any) {
	if d.app.Out.JSON() {
		fmt.Fprintf(d.app.Stderr, format+"\n", args...)
		return
	}
	d.app.Out.Linef(format, args...)
}

// show runs a command and shows what it prints.
func (d *demo) show(ctx context.Context, what string, args []string) error {
	d.sayf("")
	for line := range strings.SplitSeq(what, "\n") {
		d.sayf("%s", line)
	}
	d.sayf("")
	d.sayf("%s", d.app.Out.Paint(app.Head, "$ logtool"+commandLine(args)))
	if d.app.Out.JSON() {
		args = append(args, "-o", "json")
		if args[0] == "cat" {
			args = []string{"cat", d.dir, "--from", "4321", "-n", "2", "-o", "json"}
		}
	}
	if err := d.app.Out.Flush(); err != nil {
		return err
	}
	env := d.app.Env
	env.Stdout, env.StdoutTerminal = d.app.Out, false
	if d.app.Out.Color {
		args = append(args, "--color", "always")
	}
	if status := Run(ctx, env, args); status != app.StatusOK {
		if err := app.Interrupted(ctx); err != nil {
			return err
		}
		return fmt.Errorf("logtool%s: exit status %d", commandLine(args), status)
	}
	return nil
}

// commandLine formats args for a shell.
func commandLine(args []string) string {
	line := ""
	for _, arg := range args {
		line += " " + shellWord(arg)
	}
	return line
}

func shellWord(s string) string {
	for _, c := range s {
		plain := c == '-' || c == '_' || c == '.' || c == ':' || c == '/' || c == '@' ||
			'0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !plain {
			return "'" + s + "'"
		}
	}
	return s
}

func (d *demo) next() {
	d.sayf("")
	d.sayf("What to try next (in a clone of the project, run logtool as go run ./cmd/logtool):")
	d.sayf("")
	dir := shellWord(d.dir)
	for _, line := range [][2]string{
		{"logtool console " + dir, "its records and segments in your browser"},
		{"logtool dump " + dir + " -n 3 --records", "batches as they are stored"},
		{"logtool dump " + dir + " --kafka", "the same lines as Kafka's own dump tool"},
		{"logtool cat " + dir + " --from @2026-09-01T18:00:00Z -n 5 -o json", "records as JSON"},
		{"logtool bench " + dir + " --index-interval 256,4KiB,64KiB", "what a denser or sparser index would cost and gain"},
		{"echo hello | logtool append " + dir, "one more record"},
		{"logtool cat " + dir + " --from -1 --follow", "follow new records"},
	} {
		d.sayf("  %s", line[0])
		d.sayf("      %s", line[1])
	}
	d.sayf("")
	d.sayf("Change a byte of a .log file and run verify again. Give the files to kafka-dump-log.sh,")
	d.sayf("or the whole directory to a broker. To open this log in Go:")
	d.sayf("")
	d.sayf("  log, err := seglog.Open(%q, seglog.AppOptions())", d.dir)
}
