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
	"github.com/seglog/seglog/offsetslog"
)

func newOffsetsCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "offsets COMMAND",
		Short: "what consumer groups have read: look, set, reset, delete, copy",
		Long: `Look at the committed offsets of consumer groups, and change them.

DIR is a log directory: the one of a broker that log.dirs names, or that of a
seglog.Dir. The offsets are in the partitions of __consumer_offsets in it, and the logs
that they are about beside them. Looking takes no lock and a broker may be at work;
changing needs the directory for itself, so a broker has to be stopped.

A broker that has stopped has no consumers: groups that had members when it did are
shown as empty, and may be changed. Consumers that are still there join again when it
is back, and begin at the offsets they find then.

Name all directories of a broker at once, as /disk1,/disk2 or by its server.properties.
Groups on other brokers are left out, with a warning. The number of partitions of
__consumer_offsets comes from --partitions or the broker's metadata. Without both it is
Kafka's default of 50, unless the groups that are here contradict that.

A change to a partition that has other replicas needs --all-replicas-stopped.`,
		Example:     "  logtool offsets list /var/lib/kafka\n  logtool offsets reset /var/lib/kafka --group billing --to-earliest",
		GroupID:     app.GroupOffsets,
		Args:        app.NoCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Annotations: app.ExitStatus("0 done, others as its commands say."),
	}
	for _, command := range []func(*app.App) *cobra.Command{
		newOffsetsGroupsCommand, newOffsetsListCommand, newOffsetsGetCommand, newOffsetsDumpCommand, newOffsetsExportCommand,
		newOffsetsSetCommand, newOffsetsResetCommand, newOffsetsImportCommand, newOffsetsDeleteCommand,
	} {
		cmd.AddCommand(command(a))
	}
	return cmd
}

const (
	offsetsReadStatus  = "0 done, 1 could not read, 2 usage, 3 some of it cannot be read for damage,\n4 there is no such group or offset."
	offsetsWriteStatus = "0 done, 1 could not write, or not allowed, 2 usage, 3 some of it cannot be read for\n" +
		"damage, 4 there is no such group, partition or offset, 5 locked by another process."
)

// offsetsFlags are those of every command that opens the offsets of a directory.
type offsetsFlags struct {
	app        *app.App
	partitions int64
	logdir.Guard
}

func (f *offsetsFlags) add(cmd *cobra.Command) {
	app.AddCountFlag(cmd, &f.partitions, "partitions", "", "how many partitions __consumer_offsets has")
	cmd.Flag("partitions").DefValue = ""
}

// Dir is a log directory whose offsets are looked at, or changed.
type Dir struct {
	*offsetslog.Store
	app  *app.App
	path string
	logs *lookLogs   // of a look
	dir  *seglog.Dir // of a change
	offsetsPlace

	spellings map[string]string // see tellNew
}

// offsetsPlace is what is found in a log directory before its offsets are opened.
type offsetsPlace struct {
	// partitions are those in the directory, of all topics.
	partitions []offsetslog.TopicPartition
	targets    map[offsetslog.TopicPartition]logdir.Target
	dirs       []*logdir.Dir
	certain    bool // count comes from the user or the metadata
	broker     bool // it is a broker's, which has other partitions elsewhere
	count      int32
	are        int32 // partitions of __consumer_offsets
}

// usualPartitions is offsets.topic.num.partitions unless it is set.
const usualPartitions = 50

// Missing is how many partitions of __consumer_offsets are elsewhere.
func (p *offsetsPlace) Missing() int32 {
	if !p.broker {
		return 0 // they are made when they are first written to
	}
	return p.count - p.are
}

// place looks at a directory. Of those of brokers it takes the usual number of partitions
// if some below the last one are not there; the store looks whether that fits.
func (f *offsetsFlags) place(path string) (p offsetsPlace, err error) {
	s, err := logdir.Select(f.app, []string{path}, nil)
	if err != nil {
		return p, err
	}
	if len(s.Dirs) == 0 {
		if _, err := f.app.FS.ReadDir(path); errors.Is(err, fs.ErrPermission) {
			return p, err
		}
		return p, app.Hint(fmt.Errorf("%s is not a log directory", path), "name the directory that has a folder for each partition, such as __consumer_offsets-0")
	}
	p = offsetsPlace{dirs: s.Dirs, broker: s.Dirs[0].BelongsToBroker(), targets: map[offsetslog.TopicPartition]logdir.Target{}}
	last := int32(-1)
	for _, t := range s.Logs {
		tp := offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition}
		if other, twice := p.targets[tp]; twice {
			return p, fmt.Errorf("%s and %s are the same partition: name the directories of one broker", other.Path, t.Path)
		}
		p.partitions, p.targets[tp] = append(p.partitions, tp), t
		if t.Topic == offsetslog.Topic {
			p.are++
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
	default: // a number that no topic has is refused by the store
		p.count = int32(min(int64(last)+1, math.MaxInt32))
		if p.broker && p.are < p.count {
			p.count = max(p.count, usualPartitions)
		}
	}
	if f.partitions > 0 && p.count <= last {
		return p, app.UsageErrorf("--partitions %d: there is %s-%d", f.partitions, offsetslog.Topic, last)
	}
	return p, nil
}

// OpenReadOnly opens the offsets of the log directories that path names, for commands of other
// packages. The caller closes them.
func OpenReadOnly(ctx context.Context, a *app.App, path string) (*Dir, error) {
	return (&offsetsFlags{app: a}).look(ctx, path)
}

// CloseLogs closes the logs that were opened to compute lags.
func (d *Dir) CloseLogs() error { return d.logs.close() }

// look opens the offsets for reading. The caller closes them.
func (f *offsetsFlags) look(ctx context.Context, path string) (*Dir, error) {
	p, err := f.place(path)
	if err == nil && p.are == 0 {
		err = fmt.Errorf("%s has no partition of %s", path, offsetslog.Topic)
	}
	if err != nil {
		return nil, err
	}
	if err := f.settle(ctx, path, &p); err != nil {
		return nil, err
	}
	f.app.Verbosef("opening %d of %d partitions of %s in %s read-only", p.are, p.count, offsetslog.Topic, path)
	return f.openToLook(path, p)
}

func (f *offsetsFlags) openToLook(path string, p offsetsPlace) (d *Dir, err error) {
	d = &Dir{app: f.app, path: path, offsetsPlace: p, logs: &lookLogs{app: f.app, targets: p.targets, open: map[offsetslog.TopicPartition]lookedLog{}}}
	d.Store, err = offsetslog.OpenReadOnly(d.logs, p.count, offsetslog.Options{
		Partitions: p.count, Elsewhere: p.broker, MembersGone: !logdir.HeldByWriter(f.app.FS, p.dirs[0].Path),
	})
	return d, err
}

// settle decides how many partitions a broker has whose first few are all there. They may
// be all. But the groups of the first 25 of 50 would be in the same places among 25, so
// groups that fit do not speak for 25; only one that does not fit the usual number speaks
// against that.
func (f *offsetsFlags) settle(ctx context.Context, path string, p *offsetsPlace) error {
	if !p.broker || p.certain || p.are == 0 || p.count >= usualPartitions {
		return nil
	}
	d, err := f.openToLook(path, *p)
	if err != nil {
		return err
	}
	groups, _ := d.Groups(ctx) // what cannot be read is told of later
	if err := errors.Join(ctx.Err(), d.logs.close()); err != nil {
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

// change opens the offsets for writing, with the lock of the directory. The caller closes
// them. A log from which good batches would be cut is not opened, neither one of offsets
// nor one that they are about.
func (f *offsetsFlags) change(ctx context.Context, path string) (*Dir, error) {
	p, err := f.place(path)
	if err == nil && p.are == 0 && p.broker {
		err = fmt.Errorf("%s has no partition of %s: no group has ever committed an offset, or they are elsewhere", path, offsetslog.Topic)
	}
	if err == nil {
		err = f.settle(ctx, path, &p)
	}
	if err != nil {
		return nil, err
	}
	f.app.Verbosef("opening %s for writing", path)
	d := &Dir{app: f.app, path: path, offsetsPlace: p}
	opts := seglog.DirOptions{ManualMaintenance: true, Log: seglog.Options{RefuseCut: true}}
	d.dir, err = seglog.OpenDir(path, offsetslog.Configure(opts))
	if err != nil {
		return nil, err
	}
	d.Store, err = offsetslog.Open(d.dir, offsetslog.Options{
		Partitions: p.count, Elsewhere: p.broker, RetentionCheckInterval: -1, Retention: -1, InitialRebalanceDelay: -1,
	})
	if err != nil {
		return nil, errors.Join(err, d.dir.Close())
	}
	if p.broker && !p.certain {
		if err := d.vouch(ctx, p.count); err != nil {
			return nil, d.Close(err)
		}
	}
	return d, nil
}

// vouch makes sure that the number of partitions is right which was taken for that of a
// broker, before a group is written to the place that follows from it: the groups that
// are there must agree.
func (d *Dir) vouch(ctx context.Context, count int32) error {
	err := d.Load(ctx)
	var misplaced *offsetslog.MisplacedError
	switch {
	case ctx.Err() != nil, errors.As(err, &misplaced):
		return err
	case d.Stats().Groups > 0: // a partition that cannot be read costs no other
		return nil
	case err != nil:
		return err
	}
	return app.Hint(fmt.Errorf("there is no group yet, and so nothing says that %s has %s", offsetslog.Topic, app.Plural(int64(count), "partition", "partitions")),
		"say --partitions N, what the broker has as offsets.topic.num.partitions")
}

// Close ends the use of the directory with err, and tells what of the offsets could not
// be read, and what was done to the logs that were opened for writing.
func (d *Dir) Close(err error) error {
	st := d.Stats()
	var errs []error
	if d.dir != nil {
		errs = append(errs, d.tellRecoveries())
	}
	if errs = append(errs, d.Store.Close()); d.dir != nil {
		errs = append(errs, d.dir.Close())
	} else {
		errs = append(errs, d.logs.close())
	}
	if err == nil {
		err = errors.Join(errs...)
	}
	var misplaced *offsetslog.MisplacedError
	if errors.As(err, &misplaced) {
		err = app.Hint(misplaced, "say --partitions N, what the broker has as offsets.topic.num.partitions")
	}
	if errors.Is(err, seglog.ErrCorrupt) {
		err = app.Hint(err, "logtool verify "+d.path+", and logtool repair of what it finds damaged")
	}
	if err != nil {
		return err
	}
	for _, problem := range st.Problems {
		d.app.Notef("%v", problem)
	}
	if st.Undecodable > 0 {
		d.app.Warnf("%s could not be decoded and does not count", app.Plural(int64(st.Undecodable), "record", "records"))
	}
	if st.Damaged > 0 {
		return app.Hint(app.Damagef("%s of %s cannot be read: what they say is missing here", app.Plural(int64(st.Damaged), "place", "places"), offsetslog.Topic),
			"logtool verify "+d.path)
	}
	return nil
}

// tellRecoveries says what was found and done when logs were opened for writing: those of
// offsets, and those that they are about.
func (d *Dir) tellRecoveries() error {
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

// lookLogs opens the logs of a directory for reading, when they are asked for.
type lookLogs struct {
	app     *app.App
	targets map[offsetslog.TopicPartition]logdir.Target
	open    map[offsetslog.TopicPartition]lookedLog
}

// lookedLog keeps a failure too, since thousands of offsets may ask for one log.
type lookedLog struct {
	log *seglog.Log
	err error
}

// Partition implements offsetslog.Logs. The listing answers for a missing partition.
func (l *lookLogs) Partition(topic string, n int32) (*seglog.Log, error) {
	tp := offsetslog.TopicPartition{Topic: topic, Partition: n}
	t, here := l.targets[tp]
	if !here {
		return nil, seglog.ErrNoPartition
	}
	found, tried := l.open[tp]
	if !tried {
		found.log, found.err = logdir.OpenTarget(l.app, t)
		l.open[tp] = found
	}
	return found.log, found.err
}

// Incarnation lets the store hide the offsets of an earlier topic of the same name.
func (l *lookLogs) Incarnation(topic string, n int32) seglog.Incarnation {
	home := l.targets[offsetslog.TopicPartition{Topic: topic, Partition: n}].Home
	if home == nil || home.Open() != nil {
		return seglog.Incarnation{}
	}
	return home.Logs.Incarnation(topic, n)
}

func (l *lookLogs) close() error {
	var errs []error
	for _, found := range l.open {
		if found.err == nil {
			errs = append(errs, found.log.Close())
		}
	}
	return errors.Join(errs...)
}

// log returns the log that offsets are about.
func (d *Dir) log(tp offsetslog.TopicPartition) (*seglog.Log, error) {
	if d.dir != nil {
		return d.dir.Partition(tp.Topic, tp.Partition)
	}
	return d.logs.Partition(tp.Topic, tp.Partition)
}

// empty takes the members out of a group that is about to be changed: whoever had the
// directory before does not have it now.
func (d *Dir) empty(ctx context.Context, group string) error {
	g, err := d.DescribeGroup(ctx, group)
	if errors.Is(err, offsetslog.ErrGroupNotFound) {
		return nil
	}
	if err != nil || g.State == offsetslog.Empty {
		return err
	}
	d.app.Warnf("group %q had %s when its broker stopped, and is taken for empty", group, app.Plural(int64(g.MemberCount), "member", "members"))
	return d.RemoveMembers(ctx, group)
}

// find returns the groups that are asked for, each once, or all if none are. With all that
// can be read comes the error for the rest.
func (d *Dir) find(ctx context.Context, wanted []string) (found []offsetslog.GroupListing, err error) {
	if len(wanted) == 0 {
		d.tellMissing()
		return d.Groups(ctx)
	}
	for _, name := range app.Unique(wanted) {
		g, err := d.DescribeGroup(ctx, name)
		if errors.Is(err, offsetslog.ErrGroupNotFound) {
			return nil, app.NotFoundf("no group %q", name)
		}
		if err != nil {
			return nil, err
		}
		found = append(found, g.GroupListing)
	}
	return found, nil
}

// tellMissing says that what follows is not all there is.
func (d *Dir) tellMissing() {
	if n := d.Missing(); n > 0 {
		d.app.Warnf("%d of %s of %s are not in %s: their groups are left out; they are in another of log.dirs, or on another broker",
			n, app.Plural(int64(d.count), "partition", "partitions"), offsetslog.Topic, d.path)
	}
}

// addGroupFlag adds --group, which may be repeated.
func addGroupFlag(cmd *cobra.Command, groups *[]string, usage string) {
	cmd.Flags().StringArrayVar(groups, "group", nil, usage)
	app.CompleteFlag(cmd, "group")
}

// args wants these arguments, the last of which may be left out if they end with ?.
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
		return 0, app.UsageErrorf("%q is no number of a partition", s)
	}
	return int32(n), nil
}

// topicPartition reads the arguments TOPIC PARTITION.
func topicPartition(topic, partition string) (offsetslog.TopicPartition, error) {
	n, err := parsePartition(partition)
	return offsetslog.TopicPartition{Topic: topic, Partition: n}, err
}
