// Package copying has the command copy.
package copying

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{preflight.ReachesBrokers(newCopyCommand(a))}
}

type copyCommand struct {
	app      *app.App
	from, to string
	mirror.Options
	topics, force      []string
	span               app.Range
	name, sourceConfig string
	merge              bool
	status             status

	files *files // nil if the source is a cluster
}

func newCopyCommand(a *app.App) *cobra.Command {
	c := &copyCommand{app: a, status: status{app: a}}
	cmd := &cobra.Command{
		Use:   "copy FROM TO",
		Short: "copy topics and groups to or from a Kafka cluster",
		Long: `Copy topics with their settings, their records and the offsets of their groups. FROM and TO
are each a log directory or kafka://HOST:PORT. FROM can also be the URL of a remote store.
FROM is only read, so its writer may be running. Run the same command again to continue.
--from sets the start only of partitions that were not copied before. With @TIME, --from and
--to select exactly the records of that range, even if their times are out of order.

A cluster gets the committed records, with their keys, headers, timestamps and partitions.
They get new offsets, and those of the groups are translated. The copy writes transactions,
so a read_committed consumer gets each record once, also after a kill. The cluster stores
the position in the topic ` + mirror.StateTopic + `, under --name. Each source needs its own name.

A directory gets the batches as they are, with their offsets, leader epochs and transaction
markers. It is created if it is missing. "logtool serve" can then serve it.

A share group gets its start offsets and its settings. Records after a start offset that
it had finished are delivered again. A warning names each group that is not moved.

A partition stops with an error if the source has deleted records or tombstones that were not
copied, if its topic was re-created, or if one side has lost the last copied record. With
--force it continues after the deleted records. In a cluster it otherwise begins again, which
can repeat records.

The flags for TLS and SASL apply to the cluster. With two clusters they apply to TO.`,
		Example: `  logtool copy data kafka://central:9092
  logtool copy data kafka://central:9092 --follow --name shop-17 --merge
  logtool copy kafka://prod:9092 data --topic orders --from '@1h ago' --rate 20MB`,
		GroupID: app.GroupBackup,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return errors.New("want two arguments, FROM and TO")
			}
			return nil
		},
		ValidArgsFunction: app.CompletePaths,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or a partition has stopped, 2 usage, 3 the source is damaged,\n" +
			"4 no such topic, 5 TO is locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			c.from, c.to = args[0], args[1]
			if err := c.checkFlags(cmd); err != nil {
				return err
			}
			return c.run(cmd.Context())
		},
	}
	flags := cmd.Flags()
	selection.AddTopicFlag(cmd, &c.topics)
	c.span.AddFlags(cmd, a.Now)
	flags.BoolVarP(&c.Follow, "follow", "f", false, "continue as records and topics arrive, and wait out outages")
	flags.Var((*app.SizeFlag)(&c.BytesPerSecond), "rate", "write at most this much in a second")
	flags.BoolVar(&c.NoGroups, "no-groups", false, "do not copy the offsets of groups")
	flags.StringVar(&c.name, "name", mirror.DefaultName, "the `NAME` under which a cluster stores the position")
	flags.BoolVar(&c.merge, "merge", false, "write also to partitions of a cluster that already have records")
	flags.StringSliceVar(&c.force, "force", nil, "continue this `TOPIC` after lost records, or after it was re-created")
	flags.StringVar(&c.sourceConfig, "source-config", "", "with two clusters: read TLS and SASL settings for FROM from this `FILE`")
	for _, name := range []string{"rate", "name", "force"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

func (c *copyCommand) checkFlags(cmd *cobra.Command) error {
	toCluster := kafka.IsURL(c.to)
	switch changed := cmd.Flags().Changed; {
	case c.from == "" || c.to == "":
		return app.UsageErrorf("FROM or TO is empty")
	case !toCluster && preflight.IsURL(c.app, c.to):
		return app.Hint(app.UsageErrorf("TO must be a directory or a kafka:// URL"), "logtool backup DIR URL writes to a store")
	case !toCluster && (changed("name") || changed("merge")):
		return app.UsageErrorf("--name and --merge apply only if TO is a cluster")
	case changed("source-config") && (!toCluster || !kafka.IsURL(c.from)):
		return app.UsageErrorf("--source-config applies only with two clusters; use --client-config")
	case changed("topic") && len(c.topics) == 0:
		return app.UsageErrorf("--topic is empty")
	case c.Follow && c.span.To.IsSet():
		return app.UsageErrorf("--follow and --to exclude each other")
	}
	if err := cmp.Or(mirror.CheckName(c.name), mirror.Patterns(slices.Concat(c.topics, c.force)).Check()); err != nil {
		return app.UsageErrorf("%w", err)
	}
	if err := c.span.From.Past(c.app.Now()); err != nil {
		return app.UsageErrorf("--from: %v", err)
	}
	span, times, err := c.span.Split()
	selected := times.Options(0)
	c.Force, c.From, c.To, c.Since, c.Until = c.force, finder(span.From), finder(span.To), selected.Since, selected.Until
	return err
}

func finder(flag app.OffsetFlag) func(seglog.Offsets) int64 {
	if !flag.IsSet() {
		return nil
	}
	return func(bounds seglog.Offsets) int64 {
		_, offset, _ := (&app.Range{To: flag}).Within(bounds) // only a start can be out of range
		return offset
	}
}

func (c *copyCommand) run(ctx context.Context) error {
	a := c.app
	target, err := c.target()
	if err != nil {
		return err
	}
	source, err := c.source(c.topics)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := c.checkTopics(ctx, source); err != nil {
		return cmp.Or(app.Interrupted(ctx), err)
	}
	c.Progress, c.Warn, c.Trouble = c.status.update, c.status.warn, c.status.trouble
	copier := mirror.New(source, target, c.Options)
	c.status.start()
	err = copier.Run(ctx)
	c.status.stop()
	if totals := copier.Totals(); err == nil || totals.Records > 0 {
		err = errors.Join(err, c.print(totals))
	}
	return cmp.Or(app.Interrupted(ctx), c.explain(err), a.StoreDamage())
}

// checkTopics refuses a selection that has nothing to copy. With --follow, topics may still come.
func (c *copyCommand) checkTopics(ctx context.Context, source mirror.Source) error {
	topics, err := source.Topics(ctx)
	if c.Follow && (err == nil || kafka.IsPassing(err)) {
		return nil
	} else if err != nil {
		return err
	}
	list := "logtool ls " + typed.ShellWord(c.from)
	for _, pattern := range c.topics {
		if !slices.ContainsFunc(topics, func(t mirror.Topic) bool { return mirror.Patterns{pattern}.Match(t.Name) }) {
			err := app.NotFoundf("there is no topic %q to copy in %s", pattern, c.from)
			return app.Hint(app.WithNearest(err, pattern, c.allTopics(ctx)), list)
		}
	}
	if len(topics) == 0 {
		return app.Hint(app.NotFoundf("there is no topic to copy in %s", c.from), list)
	}
	return nil
}

// allTopics returns the topics of FROM whatever --topic says, for a suggestion. After an error it returns none.
func (c *copyCommand) allTopics(ctx context.Context) (names []string) {
	source, err := c.source(nil)
	if err != nil {
		return nil
	}
	defer source.Close()
	ctx, cancel := context.WithTimeout(ctx, app.NamesTimeout)
	defer cancel()
	topics, _ := source.Topics(ctx)
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

func (c *copyCommand) cluster(side, arg string, security func(*app.App) (kafka.Security, error)) (cluster mirror.Cluster, err error) {
	cluster.URL, err = kafka.ParseURL(arg)
	if err != nil {
		return cluster, app.UsageErrorf("%w", err)
	}
	cluster.Timeout = c.app.Timeout
	cluster.Throttled = func(pause time.Duration) { c.status.throttled(side, pause) }
	cluster.Security, err = security(c.app)
	return cluster, err
}

func (c *copyCommand) source(topics []string) (mirror.Source, error) {
	if !kafka.IsURL(c.from) {
		var err error
		c.files, err = openFiles(c.app, c.from, topics, c.Follow)
		return c.files, err
	}
	cluster, err := c.cluster("source", c.from, func(a *app.App) (kafka.Security, error) {
		switch {
		case !kafka.IsURL(c.to):
			return brokerclient.Security(a)
		case c.sourceConfig != "":
			return brokerclient.SecurityIn(a, c.sourceConfig)
		}
		return kafka.Security{}, nil // the target's password is not for the source
	})
	return cluster.Source(topics), err
}

func (c *copyCommand) target() (mirror.Target, error) {
	a := c.app
	if kafka.IsURL(c.to) {
		cluster, err := c.cluster("target", c.to, brokerclient.Security)
		if err == nil && cluster.URL.Topic != "" {
			err = app.UsageErrorf("topics keep their names: pass %s as TO, and select them with --topic", cluster.URL.Cluster())
		}
		return mirror.ToCluster(cluster, c.name, c.merge), err
	}
	if err := cmp.Or(safety.RefuseBackup(a, c.to), safety.RefuseUnfinished(a, c.to)); err != nil {
		return nil, err
	}
	entries, err := a.FS.ReadDir(c.to)
	home := logdir.At(a, c.to)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case home == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return ondisk.IsLogFile(e.Name()) && e.Name() != layout.LockFileName }):
		return nil, app.UsageErrorf("%s is a single log, and TO must be a log directory", c.to)
	case home != nil && home == logdir.At(a, c.from):
		return nil, app.UsageErrorf("FROM and TO are the same directory")
	case home != nil && home.BelongsToBroker():
		return nil, app.Hint(fmt.Errorf("%s belongs to a Kafka broker, whose metadata would not have the copied topics", c.to), "kafka://HOST:PORT of the running broker as TO")
	}
	logdir.WarnIfIncomplete(a, c.to)
	opts := logdir.WriteDirOptions(a, c.to)
	opts.Log.AheadBytes = -1 // preallocation would map megabytes for each partition
	return mirror.ToDir(func() (*seglog.Dir, error) {
		if home == nil || len(entries) == 0 {
			if err := makePrivate(a.FS, c.to); err != nil {
				return nil, err
			}
		}
		dir, err := seglog.OpenDir(c.to, opts)
		if err != nil || c.files == nil {
			return dir, err
		}
		if err := dir.Hooks().RecordLost(c.files.lost); err != nil {
			return nil, errors.Join(err, dir.Close())
		}
		return dir, nil
	}), nil
}

// makePrivate prepares a new log directory. Its later files are no more open than the lock file, which is the first.
func makePrivate(fsys vfs.FS, dir string) error {
	private := vfs.Private(fsys, dir)
	if err := vfs.MakeDirectory(private, dir); err != nil {
		return err
	}
	return vfs.MakeEmpty(private, filepath.Join(dir, layout.LockFileName))
}

// explain adds what the user can do.
func (c *copyCommand) explain(err error) error {
	var advice []string
	add := func(text string, causes ...error) {
		if slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) }) {
			advice = append(advice, text)
		}
	}
	add("--force TOPIC continues without the deleted records", mirror.ErrOvertaken)
	add("copy to a new target; or --force TOPIC continues without those records", mirror.ErrLeftOut)
	if kafka.IsURL(c.to) {
		add("another --name, if FROM is another source than before; otherwise --force TOPIC copies it again from its start", mirror.ErrRecreated, mirror.ErrDiverged)
	} else {
		add("check that FROM and TO are not swapped; if TO has only an outdated copy of the topic: logtool topics delete "+typed.ShellWord(c.to)+" TOPIC", mirror.ErrRecreated, mirror.ErrDiverged)
	}
	add("the --name of the copy that wrote them; or --merge, to append to them", mirror.ErrOccupied)
	add("copy in one direction only; after a move, --merge --from OFFSET copies back what was written since", mirror.ErrLoop)
	add("raise max.message.bytes of the topic in the target, and copy again", mirror.ErrTooLarge)
	add("logtool transactions find-hanging "+typed.ShellWord(c.to), mirror.ErrHanging, mirror.ErrUnconfirmed)
	add("a different --name for each source", mirror.ErrFenced)
	add("check the address, and run the command again to continue; --follow waits out outages", kafka.ErrUnreachable)
	if advice == nil {
		return err
	}
	return app.Hint(err, strings.Join(advice, "; "))
}

func (c *copyCommand) print(t mirror.Totals) error {
	out := c.app.Out
	if out.JSON() {
		return out.Emit(out.Object("copied").Int("topics", int64(t.Topics)).Int("partitions", int64(t.Partitions)).
			Int("records", t.Records).Int("bytes", t.Bytes).Int("groups", int64(t.Groups)))
	}
	return out.Linef("copied %s (%s) of %s to %s, and moved %s", app.Plural(t.Records, "record", "records"), out.Size(t.Bytes),
		app.Plural(int64(t.Topics), "topic", "topics"), c.to, app.Plural(int64(t.Groups), "group", "groups"))
}
