package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/offsetslog"
)

func newDemoCommand(a *app.App) *cobra.Command {
	demo := demo{app: a}
	return &cobra.Command{
		Use:   "demo [DIR]",
		Short: "create a small log directory and inspect it",
		Long: `Create a small log directory and inspect it with the other commands. It has the topic orders,
the compacted topic menu, and consumer groups with a lag. The demo finds records in orders,
commits offsets, deletes a group, and compacts the offsets topic.

The log directory is DIR, which must be empty or not exist, and is kept. Without DIR it is
a new temporary directory. Its records never expire, and "logtool serve" can serve it.`,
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
	app  *app.App
	root string // the log directory
	dir  string // the partition orders-0 in it
}

func (d *demo) run(ctx context.Context, args []string) error {
	root, err := d.makeRoot(args)
	if err != nil {
		return err
	}
	d.root, d.dir = root, filepath.Join(root, "orders-0")
	d.sayf("A seglog log is a directory of files in Apache Kafka's own format: here, partition 0")
	d.sayf("of a topic called orders. The demo writes one day of orders, with one segment for")
	d.sayf("each codec:")
	d.sayf("")
	d.sayf("  %s", d.dir)
	err = changeSample(ctx, root, writeOrders, writeMenu, writeFirstCommits)
	if err != nil {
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
	if err := d.showCompaction(ctx); err != nil {
		return err
	}
	// These groups come last, so that the compaction has only a few records to show.
	err = changeSample(ctx, root, writeLastCommits)
	if err != nil {
		return err
	}
	d.next()
	return nil
}

// showCompaction is the second part of the demo: the offsets topic, before and after a compaction.
func (d *demo) showCompaction(ctx context.Context) error {
	dump := []string{"offsets", "dump", d.root}
	return d.showAll(ctx, []demoStep{
		{"Consumer groups keep their positions in a log too, the topic __consumer_offsets. Here billing\n" +
			"has committed three times. audit has committed once and was deleted. That wrote a tombstone\n" +
			"(NULL) for its commit, and one for the group itself, which Kafka's format does not show:", dump},
		{"Compaction keeps the last record of each key. Tombstones stay for a day, unless told otherwise:",
			[]string{"compact", d.root, "--topic", offsetslog.Topic, "--active", "--delete-retention", "0"}},
		{"Only the latest commit of billing is left:", dump},
	})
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

// makeRoot returns an empty directory for the sample.
func (d *demo) makeRoot(args []string) (string, error) {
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
	env.Stdout = d.app.Out
	if d.app.Out.Color {
		args = append(args, "--color", "always")
	} else {
		args = append(args, "--color", "never")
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
	root, dir := shellWord(d.root), shellWord(d.dir)
	for _, line := range [][2]string{
		{"logtool console " + root, "the topics, records, groups and segments in your browser"},
		{"logtool offsets list " + root, "the lag of billing, and of the groups kitchen and website that the demo has added"},
		{"logtool cat " + shellWord(filepath.Join(d.root, "menu-0")) + ` --format '%o %k %v\n'`, "a compacted topic of prices, with gaps in its offsets"},
		{"logtool serve " + root, "a Kafka broker for this directory"},
		{"logtool dump " + dir + " -n 3 --records", "batches as they are stored"},
		{"logtool dump " + dir + " --kafka", "the same lines as Kafka's own dump tool"},
		{"logtool cat " + dir + " --from @2026-09-01T18:00:00Z -n 5 -o json", "records as JSON"},
		{"logtool bench " + dir + " --index-interval 256,4KiB,16KiB", "what a denser or sparser index would cost and gain"},
		{"echo hello | logtool append " + dir, "one more record"},
		{"logtool cat " + dir + " --from -1 --follow", "follow new records"},
	} {
		d.sayf("  %s", line[0])
		d.sayf("      %s", line[1])
	}
	d.sayf("")
	d.sayf("Change a byte of a .log file and run verify again. Give the files to kafka-dump-log.sh.")
	d.sayf("To open the log directory in Go:")
	d.sayf("")
	d.sayf("  dir, err := seglog.OpenDir(%q, seglog.AppDirOptions())", d.root)
	d.sayf(`  log, err := dir.Partition("orders", 0)`)
}
