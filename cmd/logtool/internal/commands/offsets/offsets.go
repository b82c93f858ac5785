package offsets

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

func newOffsetsCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "offsets COMMAND",
		Short: "show and change the committed offsets of consumer groups",
		Long: `Show and change the committed offsets of consumer groups.

DIR is a log directory: an entry of a broker's log.dirs, or the directory of a seglog.Dir.
It contains the partitions of __consumer_offsets and those of the consumed topics. Reading
takes no lock, so a broker may be running. A change locks the directory, so stop the
broker first.

When the broker is stopped, all groups are shown as empty and can be changed, even if they
had members. Consumers that are still running rejoin when the broker is back, and resume
from the offsets that are committed then.

Pass all directories of a broker together, as /disk1,/disk2 or as its server.properties.
Groups on other brokers are omitted, with a warning. The number of partitions of
__consumer_offsets comes from --partitions or the broker's metadata. Otherwise it is
Kafka's default of 50, unless the groups in the directory contradict that.

A share group has start offsets instead of commits. All commands but dump work for
it too. Two kinds of group cannot have the same name, so pass --share to create one.

A change to a partition that has other replicas needs --all-replicas-stopped.

Except for dump, DIR may be kafka://HOST:PORT of a running broker. A group can be changed
there while it has no members. A broker does not tell the time of a commit.`,
		Example:     "  logtool offsets list kafka://localhost:9092\n  logtool offsets list /var/lib/kafka\n  logtool offsets reset /var/lib/kafka --group billing --to-earliest",
		GroupID:     app.GroupOffsets,
		Args:        app.NoCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Annotations: app.ExitStatus("0 done; see each subcommand for the others."),
	}
	for _, command := range []func(*app.App) *cobra.Command{
		newOffsetsGroupsCommand, newOffsetsListCommand, newOffsetsGetCommand, newOffsetsDumpCommand, newOffsetsExportCommand,
		newOffsetsSetCommand, newOffsetsResetCommand, newOffsetsImportCommand, newOffsetsDeleteCommand,
	} {
		sub := command(a)
		if cmd.AddCommand(sub); sub.Name() != "dump" {
			preflight.ReachesBrokers(sub, "partitions")
		}
	}
	return cmd
}

const (
	offsetsReadStatus  = "0 done, 1 could not read, 2 usage, 3 some offsets are unreadable because of damage,\n4 no such group or offset."
	offsetsWriteStatus = "0 done, 1 could not write, or refused, 2 usage, 3 some offsets are unreadable because of\n" +
		"damage, 4 no such group, partition or offset, 5 locked by another process."
)

// offsetsFlags are the flags of every command that opens the offsets of a directory.
type offsetsFlags struct {
	app        *app.App
	partitions int64
	share      bool // --share
	safety.Guard
}

func (f *offsetsFlags) add(cmd *cobra.Command) {
	app.AddCountFlag(cmd, &f.partitions, "partitions", "", "number of partitions of __consumer_offsets")
	cmd.Flag("partitions").DefValue = ""
}

// Dir is the offsets store of a log directory, open for reading or for writing, or the offsets of a
// running broker.
type Dir struct {
	coordinator
	store   *offsetslog.Store // the coordinator of a directory
	cluster *kafka.Groups     // the coordinator of a broker
	client  *kafka.Client

	app  *app.App
	path string
	logs *readOnlyLogs // set when open for reading
	dir  *seglog.Dir   // set when open for writing
	offsetsPlace

	shares       *share.Coordinator          // opened for the first change of a share group
	stored       map[string][]share.Progress // read for the first look at a share group
	unreadShares error

	spellings map[string]string // see warnIfNew
	searches  int               // how often warnIfNew has searched them for the nearest
}

// offsetsPlace describes a log directory as listed, before its offsets are opened.
type offsetsPlace struct {
	// partitions are the partitions of all topics in the directory.
	partitions []offsetslog.TopicPartition
	targets    map[offsetslog.TopicPartition]logdir.Target
	dirs       []*logdir.Dir
	certain    bool // count comes from the user or the metadata
	broker     bool // a broker's directory, so other partitions may be elsewhere
	count      int32
	present    int32 // partitions of __consumer_offsets that are present
}

// usualPartitions is Kafka's default for offsets.topic.num.partitions.
const usualPartitions = 50

// Missing returns how many partitions of __consumer_offsets are in other directories.
func (p *offsetsPlace) Missing() int32 {
	if !p.broker {
		return 0 // partitions are created on their first write
	}
	return p.count - p.present
}

// mayLackSome reports whether partitions of __consumer_offsets may be in other directories.
func (p *offsetsPlace) mayLackSome() bool {
	cluster, _ := p.dirs[0].Cluster()
	topic := cluster.Topic(offsetslog.Topic)
	return p.broker && (topic == nil || len(topic.Partitions) != int(p.present) || p.present != p.count)
}

// place lists a directory and determines the partition count of __consumer_offsets. If a broker's
// directory has gaps in the partition numbers, it assumes Kafka's default; the store later checks that
// the groups agree.
func (f *offsetsFlags) place(path string) (p offsetsPlace, err error) {
	s, err := selection.List(f.app, path)
	if err != nil {
		return p, err
	}
	s.Cover(func(topic string) bool { return topic == offsetslog.Topic || topic == brokermeta.ShareTopic })
	if len(s.Dirs) == 0 {
		if _, err := f.app.FS.ReadDir(path); errors.Is(err, fs.ErrPermission) {
			return p, err
		}
		return p, app.Hint(fmt.Errorf("%s is not a log directory", path), "pass the directory that has a subdirectory for each partition, such as __consumer_offsets-0")
	}
	p = offsetsPlace{dirs: s.Dirs, broker: s.Dirs[0].BelongsToBroker(), targets: map[offsetslog.TopicPartition]logdir.Target{}}
	last := int32(-1)
	for _, t := range s.Logs {
		tp := offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition}
		if other, twice := p.targets[tp]; twice {
			return p, fmt.Errorf("%s and %s are the same partition: pass the directories of only one broker", other.Path, t.Path)
		}
		p.partitions, p.targets[tp] = append(p.partitions, tp), t
		if t.Topic == offsetslog.Topic {
			p.present++
			last = max(last, t.Partition)
		}
	}
	cluster, _ := s.Dirs[0].Cluster()
	topic := cluster.Topic(offsetslog.Topic)
	switch {
	case f.partitions > int64(1<<31-1):
		return p, app.UsageErrorf("--partitions %d: too many", f.partitions)
	case f.partitions > 0:
		p.count, p.certain = int32(f.partitions), true
	case topic != nil && len(topic.Partitions) > int(last):
		p.count, p.certain = int32(len(topic.Partitions)), true
	default: // the store rejects an impossible count
		highest := last
		for _, missing := range s.Dirs[0].Missing() {
			if missing.Topic == offsetslog.Topic {
				highest = max(highest, missing.Partition)
			}
		}
		p.count = int32(min(int64(highest)+1, math.MaxInt32))
		if p.broker && p.present < p.count {
			p.count = max(p.count, usualPartitions)
		}
	}
	if f.partitions > 0 && p.count <= last {
		return p, app.UsageErrorf("--partitions %d is too few: %s-%d exists", f.partitions, offsetslog.Topic, last)
	}
	return p, nil
}

// OpenReadOnly opens the offsets of the log directories that path names, for commands of other
// packages. The caller closes them.
func OpenReadOnly(ctx context.Context, a *app.App, path string) (*Dir, error) {
	d, err := (&offsetsFlags{app: a}).look(ctx, path)
	if err == nil && d.logs != nil {
		d.logs.OnlyInternal = true // the command has selected its own topics
	}
	return d, err
}

// CloseLogs closes the logs that were opened to compute lags.
func (d *Dir) CloseLogs() error { return d.logs.Close() }

// look opens the offsets read-only. The caller closes them.
func (f *offsetsFlags) look(ctx context.Context, path string) (*Dir, error) {
	if kafka.IsURL(path) {
		return f.connect(ctx, path, nil)
	}
	p, err := f.place(path)
	if err == nil && p.present == 0 {
		err = fmt.Errorf("%s has no partition of %s", path, offsetslog.Topic)
	}
	if err != nil {
		return nil, err
	}
	if err := f.inferCount(ctx, path, &p); err != nil {
		return nil, err
	}
	f.app.Verbosef("opening %d of %d partitions of %s in %s read-only", p.present, p.count, offsetslog.Topic, path)
	return f.openToLook(path, p)
}

func (f *offsetsFlags) openToLook(path string, p offsetsPlace) (d *Dir, err error) {
	d = &Dir{app: f.app, path: path, offsetsPlace: p, logs: newReadOnlyLogs(f.app, p.targets)}
	d.store, err = offsetslog.OpenReadOnly(d.logs, p.count, offsetslog.Options{
		Partitions: p.count, Elsewhere: p.mayLackSome(), MembersGone: !ondisk.HeldByWriter(f.app.FS, p.dirs[0].Path),
	})
	d.coordinator = d.store
	return d, err
}

// inferCount decides the partition count when a broker's directory has partitions 0 to N-1 and N is
// below 50. N may be the real count, but groups in the first 25 of 50 partitions hash to the same
// partitions with a count of 25. So it assumes 50 unless some group contradicts that.
func (f *offsetsFlags) inferCount(ctx context.Context, path string, p *offsetsPlace) error {
	if !p.broker || p.certain || p.present == 0 || p.count >= usualPartitions {
		return nil
	}
	d, err := f.openToLook(path, *p)
	if err != nil {
		return err
	}
	groups, _ := d.Groups(ctx) // read errors are reported later
	if err := errors.Join(ctx.Err(), d.logs.Close()); err != nil {
		return err
	}
	for _, g := range groups {
		if offsetslog.PartitionFor(g.Group, usualPartitions) != offsetslog.PartitionFor(g.Group, p.count) {
			return nil
		}
	}
	if len(groups) > 0 {
		p.count = usualPartitions
	}
	return nil
}

// change locks the directory and opens the offsets for writing. The caller closes them. It refuses to
// open any log, of offsets or of a consumed topic, whose recovery would truncate valid batches.
func (f *offsetsFlags) change(ctx context.Context, path string) (*Dir, error) {
	p, err := f.place(path)
	if err == nil && p.present == 0 && p.broker {
		err = fmt.Errorf("%s has no partition of %s: no group has committed an offset, or the partitions are in another directory", path, offsetslog.Topic)
	}
	if err == nil {
		err = f.inferCount(ctx, path, &p)
	}
	if err != nil {
		return nil, err
	}
	logdir.WarnIfIncomplete(f.app, path)
	f.app.Verbosef("opening %s for writing", path)
	d := &Dir{app: f.app, path: path, offsetsPlace: p}
	opts := logdir.WriteDirOptions(f.app, path)
	d.dir, err = seglog.OpenDir(path, offsetslog.Configure(opts))
	if err != nil {
		return nil, err
	}
	d.store, err = offsetslog.Open(d.dir, offsetslog.Options{
		Partitions: p.count, Elsewhere: p.mayLackSome(), RetentionCheckInterval: -1, Retention: -1, InitialRebalanceDelay: -1,
	})
	if err != nil {
		return nil, errors.Join(err, d.dir.Close())
	}
	d.coordinator = d.store
	if p.broker && !p.certain {
		if err := d.confirmCount(ctx, p.count); err != nil {
			return nil, d.Close(err)
		}
	}
	return d, nil
}

// confirmCount checks a guessed partition count before a write, because the count decides which
// partition a group is written to. At least one group must exist, and all must agree with the count.
func (d *Dir) confirmCount(ctx context.Context, count int32) error {
	err := d.store.Load(ctx)
	var misplaced *offsetslog.MisplacedError
	switch {
	case ctx.Err() != nil, errors.As(err, &misplaced):
		return err
	case d.store.Stats().Groups > 0: // an unreadable partition does not block the others
		return nil
	case err != nil:
		return err
	}
	return app.Hint(fmt.Errorf("there is no group yet, so it cannot be confirmed that %s has %s", offsetslog.Topic, app.Plural(int64(count), "partition", "partitions")),
		"pass --partitions N, the broker's offsets.topic.num.partitions")
}

// Close closes the directory and returns the command's final error, given its error so far. It reports
// unreadable offsets, and what recovery did to the logs that were opened for writing.
func (d *Dir) Close(err error) error {
	if d.cluster != nil {
		return err
	}
	st := d.store.Stats()
	var errs []error
	if d.shares != nil {
		errs = append(errs, d.shares.Close())
	}
	if d.dir != nil {
		errs = append(errs, d.reportRecoveries())
	}
	if errs = append(errs, d.store.Close()); d.dir != nil {
		errs = append(errs, d.dir.Close())
	} else {
		errs = append(errs, d.logs.Close())
	}
	if err == nil {
		err = errors.Join(errs...)
	}
	var misplaced *offsetslog.MisplacedError
	if errors.As(err, &misplaced) {
		err = app.Hint(misplaced, "pass --partitions N, the broker's offsets.topic.num.partitions")
	}
	if errors.Is(err, seglog.ErrCorrupt) {
		err = app.Hint(err, "logtool verify "+typed.ShellWord(d.path)+", then logtool repair on the damaged partitions")
	}
	if err != nil {
		return err
	}
	for _, problem := range st.Problems {
		d.app.Notef("%v", problem)
	}
	if st.Undecodable > 0 {
		d.app.Incomplete("ignored %s that could not be decoded", app.Plural(int64(st.Undecodable), "record", "records"))
	}
	if st.Damaged > 0 {
		return app.Hint(app.Damagef("%s of %s cannot be read: the offsets committed there are missing from the results", app.Plural(int64(st.Damaged), "range", "ranges"), offsetslog.Topic),
			"logtool verify "+typed.ShellWord(d.path))
	}
	if d.unreadShares != nil {
		return app.Hint(app.Damagef("some states of share groups are missing from the results: %v", d.unreadShares), "logtool verify "+typed.ShellWord(d.path))
	}
	return nil
}

// Unread returns why some of what has been read so far may be outdated or missing. A broker does not tell.
func (d *Dir) Unread() (problems []error) {
	if d.store != nil {
		problems = d.store.Stats().Problems
	}
	if d.unreadShares != nil {
		problems = append(problems, d.unreadShares)
	}
	return problems
}

// reportRecoveries prints what recovery did to each log that was opened for writing.
func (d *Dir) reportRecoveries() error {
	for _, p := range d.dir.Partitions() {
		if !p.Open {
			continue
		}
		log, err := d.dir.Partition(p.Topic, p.Partition)
		if err == nil {
			err = d.app.ReportRecovery(filepath.Join(d.path, p.Name), log)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// log returns the log of a consumed partition.
func (d *Dir) log(tp offsetslog.TopicPartition) (*seglog.Log, error) {
	if d.dir != nil {
		return d.dir.Partition(tp.Topic, tp.Partition)
	}
	return d.logs.Partition(tp.Topic, tp.Partition)
}

// reader is like log, and also returns the partitions of a broker.
func (d *Dir) reader(tp offsetslog.TopicPartition) (logreader.Reader, error) {
	if d.cluster == nil {
		return d.log(tp)
	}
	p, err := d.onBroker(tp)
	return logreader.BrokerReader(d.app, p), err
}

// empty removes the members of a group before it is changed. This process holds the lock, so the broker
// that they were connected to has stopped.
func (d *Dir) empty(ctx context.Context, group string) error {
	g, err := d.DescribeGroup(ctx, group)
	if errors.Is(err, offsetslog.ErrGroupNotFound) {
		return nil
	}
	if err != nil || g.State == offsetslog.Empty {
		return err
	}
	d.app.Warnf("group %q had %s when its broker stopped, and is treated as empty", group, app.Plural(int64(g.MemberCount), "member", "members"))
	return d.store.Hooks().RemoveMembers(ctx, group)
}

// find returns the wanted groups without duplicates, or all groups if wanted is empty. In that case it
// returns the readable groups along with an error for the rest.
func (d *Dir) find(ctx context.Context, wanted []string) (found []offsetslog.GroupListing, err error) {
	if len(wanted) == 0 {
		d.warnOfMissing()
		return d.Groups(ctx)
	}
	for _, name := range app.Unique(wanted) {
		g, err := d.DescribeGroup(ctx, name)
		if errors.Is(err, offsetslog.ErrGroupNotFound) {
			return nil, d.withNearestGroup(ctx, app.NotFoundf("no group %q", name), name)
		}
		if err != nil {
			return nil, err
		}
		found = append(found, g.GroupListing)
	}
	return found, nil
}

// warnOfMissing warns if some partitions of __consumer_offsets are not in the directory.
func (d *Dir) warnOfMissing() {
	if d.Missing() > 0 {
		d.app.Warnf("%s", d.omitted())
	}
}

func (d *Dir) omitted() string {
	return fmt.Sprintf("%d of %s of %s are not in %s, so their groups are omitted; they are in another entry of log.dirs or on another broker",
		d.Missing(), app.Plural(int64(d.count), "partition", "partitions"), offsetslog.Topic, d.path)
}

// addGroupFlag adds --group, which may be repeated.
func addGroupFlag(cmd *cobra.Command, groups *[]string, usage string) {
	cmd.Flags().StringArrayVar(groups, "group", nil, usage)
}

// args requires the named arguments. Names that end in ? are optional.
func args(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		for i, name := range names {
			if i >= len(args) && !strings.HasSuffix(name, "?") {
				return fmt.Errorf("missing argument %s", name)
			}
		}
		if len(args) > len(names) {
			return fmt.Errorf("unexpected argument %q", args[len(names)])
		}
		return nil
	}
}

func parsePartition(s string) (int32, error) {
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n < 0 {
		return 0, app.UsageErrorf("%q is not a partition number", s)
	}
	return int32(n), nil
}

// topicPartition reads the arguments TOPIC PARTITION.
func topicPartition(topic, partition string) (offsetslog.TopicPartition, error) {
	n, err := parsePartition(partition)
	return offsetslog.TopicPartition{Topic: topic, Partition: n}, err
}
