package erase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/offsetslog"
)

// Only keys.go prints keys. No key reaches the log of a server.

func newEraseCommand(a *app.App) *cobra.Command {
	opts := eraseOptions{app: a, listings: erasure.Listings{}}
	cmd := &cobra.Command{
		Use:   "erase PATH...",
		Short: "remove the records of a key, or single records",
		Long: `Remove the records that have one of the keys or offsets, also from the active segment. All
other records keep their offsets, and the log end does not move. --offset needs a single
partition.

As in cat, a key is compared with the stored bytes, and with their JSON if they have a
registry's header. If there is a registry, that takes one more pass over the logs, which
--registry none saves.

--keys-from reads one key from each line, in UTF-8, or in UTF-16 with a byte order mark. It
skips empty lines. White space around a key is ignored, unless records have the key with it.
The command stops if only a part of a line is a key, as in a row with quotes or further
columns, or in JSON.

The count of each key goes to stderr. A key without a match is quoted there. Other keys are
shown only on a terminal, and are otherwise named by their position.

When the command has succeeded, no file of the partitions has the records. It does not
overwrite the disk's free blocks, and it lists what else may still have the bytes. If it is
interrupted, run it again. If nothing matches, it says so, and exits with 0.

All partitions are checked before one is changed. Internal topics, transaction markers, open
transactions, offloaded records and topics in Kafka's remote storage are refused. So is the
offset of a key's latest record in a compacted topic, if an older one would stay, and a file
with the key that the command may not remove. A dry run that finds a refusal exits with 1.
A stopped directory that ships to a store needs --remote, and ships the change.

In a log directory, select topics with --topic. A glob leaves out the internal topics. On a
terminal it asks for confirmation. In a script, pass --yes.`,
		Example: "  logtool erase /var/lib/kafka/data/orders --key customer-17 --dry-run\n" +
			"  logtool erase /var/lib/kafka/data --topic '*' --keys-from forgotten.txt --yes\n" +
			"  logtool erase orders-0 --offset 41022 --offset 41100-41199 --yes",
		GroupID:           app.GroupChange,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write, refused or not confirmed, 2 usage, 3 the log must be repaired\n" +
			"first, 4 no such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&opts.keys, "key", nil, "erase the records with exactly this `KEY`; may be repeated")
	flags.StringArrayVar(&opts.hexKeys, "key-hex", nil, "like --key, with the key in `HEX`")
	flags.StringArrayVar(&opts.keyFiles, "keys-from", nil, "like --key, for each line of this `FILE`, or of stdin if it is -")
	flags.StringArrayVar(&opts.offsets, "offset", nil, "erase the record at offset N, or those from N to M: `N[-M]`; may be repeated")
	flags.Var((*app.SizeFlag)(&opts.choice.BytesPerSecond), "max-rate", "limit on bytes read per second")
	opts.registry.Add(flags, "")
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, safety.YesAsks)
	cmd.MarkFlagsOneRequired("key", "key-hex", "keys-from", "offset")
	for _, name := range []string{"key", "key-hex", "offset", "max-rate"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

type eraseOptions struct {
	app                    *app.App
	keys, hexKeys, offsets []string
	keyFiles, topics       []string
	registry               decoding.Flags
	safety.Guard

	given     []*givenKey
	forms     []keyForm
	decoded   map[string][]keyForm // by scopeOf: further forms, which have a schema
	undecoded app.OrderedSet       // the topics that seem to need a registry
	leftOut   app.OrderedSet       // the internal topics that a glob has matched

	choice   seglog.EraseOptions // without the keys
	opened   map[*logdir.Dir]*seglog.Dir
	listings erasure.Listings // for decodeKeys
}

// erased is what one log has lost, or would lose.
type erased struct {
	logdir.Target
	control.Erased
	torn bool // a crash has left bytes after the last record
	done bool // Erased is the outcome of the current pass
}

func (e erased) matches() bool { return len(e.Segments)+len(e.Files) > 0 }

func (o *eraseOptions) run(ctx context.Context, args []string) error {
	if err := errors.Join(o.parseKeys(ctx), o.parseOffsets()); err != nil {
		return err
	}
	s, err := selection.SelectToRewrite(o.app, args, o.topics, "erase from")
	if err != nil {
		return err
	}
	o.leaveOutInternal(s)
	if err := o.checkOnePartition(s); err != nil {
		return err
	}
	if err := o.Allow(s.Logs, o.CheckSettings, o.CheckEnd, o.checkRaft, o.checkKafkaTiers, o.checkStore); err != nil {
		return err
	}
	if err := o.decodeKeys(ctx, s); err != nil {
		return err
	}
	plans, err := o.planAll(ctx, s)
	if err != nil {
		return err
	}
	o.findUnread(ctx, plans)
	switch {
	case o.Refused:
		return cmp.Or(o.printAll(s, plans, true), errors.New("a real run would be refused"))
	case o.DryRun:
		return o.printAll(s, plans, true)
	case o.Yes:
	case !slices.ContainsFunc(plans, erased.matches):
		return o.printAll(s, plans, true)
	case !o.app.StdinTerminal:
		return cmp.Or(o.printAll(s, plans, true), app.UsageErrorf("stdin is not a terminal: pass --yes to erase, or --dry-run to preview"))
	default:
		if err := o.ask(ctx, plans); err != nil {
			return err
		}
	}
	return o.eraseAll(ctx, s, plans)
}

// leaveOutInternal drops the internal topics that only a glob has selected, unless it has selected no other.
func (o *eraseOptions) leaveOutInternal(s *selection.Selection) {
	var left app.OrderedSet
	rest := slices.DeleteFunc(slices.Clone(s.Logs), func(t logdir.Target) bool {
		internal := erasure.IsInternal(t.Topic) && s.ByPattern(t, o.topics)
		left.AddIf(internal, t.Topic)
		return internal
	})
	if len(rest) > 0 {
		s.Logs = rest
		o.leftOut = left
	}
}

func (o *eraseOptions) parseOffsets() error {
	for _, text := range o.offsets {
		from, to, isRange := strings.Cut(text, "-")
		if !isRange {
			to = from
		}
		first, badFirst := strconv.ParseUint(from, 10, 63)
		last, badLast := strconv.ParseUint(to, 10, 63)
		if badFirst != nil || badLast != nil || last < first || first == math.MaxInt64 {
			return app.UsageErrorf("--offset %.100q: want an offset such as 17, or the first and last of a range, such as 17-20", text)
		}
		o.choice.Offsets = append(o.choice.Offsets, seglog.OffsetRange{First: int64(first), Next: int64(min(last+1, math.MaxInt64))})
	}
	return nil
}

// checkOnePartition refuses offsets for several partitions, in which they mean unrelated records. A broker may hold
// just one partition of a topic, so that one must then be named.
func (o *eraseOptions) checkOnePartition(s *selection.Selection) error {
	if len(o.offsets) == 0 || len(s.Logs) == 0 {
		return nil
	}
	t := s.Logs[0]
	_, notAPath := o.app.FS.Stat(s.Args[0])
	if len(s.Logs) == 1 && ((s.Single && notAPath == nil) || len(unselected(s)) == 0) {
		return nil
	}
	return app.Hint(app.UsageErrorf("--offset needs one partition, because each has offsets of its own"), "its path, such as "+typed.ShellWord(t.Path))
}

// checkRaft has no --force, because a raft log must have no gap.
func (o *eraseOptions) checkRaft(t logdir.Target) error {
	if !layout.IsRaftLog(t.Name()) {
		return nil
	}
	return o.Refuse(o.app, t.Name()+" belongs to a raft node, which must not forget entries or votes", "a snapshot, after which the node deletes its old entries")
}

// checkKafkaTiers repeats a check of Log.Erase, which does not know of --metadata-dir.
func (o *eraseOptions) checkKafkaTiers(t logdir.Target) error {
	if t.Home == nil {
		return nil
	}
	cluster, unknown := t.Home.Cluster()
	switch {
	case erasure.HasKafkaTiers(cluster, t.Topic):
		return o.Refuse(o.app, t.Topic+" "+erasure.KafkaTiers, erasure.KafkaTiersAdvice)
	case unknown != nil && len(t.Home.PartitionsOf(brokermeta.RemoteLogTopic)) > 0:
		return o.Refuse(o.app, "the broker has remote storage, and only the cluster's metadata says whether "+t.Topic+" uses it", "--metadata-dir DIR")
	}
	return nil
}

// judge returns the error of a search. A dry run only warns of a refusal, and goes on to the next log.
func (o *eraseOptions) judge(t logdir.Target, err error) error {
	switch {
	case o.DryRun && errors.Is(err, seglog.ErrEraseRefused):
		o.Refused = true
		if try := o.app.Advice(err); try != "" {
			err = fmt.Errorf("%w; try: %s", err, try)
		}
		o.app.Warnf("a real run would fail: %v", err)
		return nil
	case errors.Is(err, seglog.ErrCorrupt):
		return app.Hint(err, "logtool repair "+typed.ShellWord(t.Path)+" to see the possible repairs")
	}
	return err
}

// planAll makes a dry run in every log, and fails if one of them fails.
func (o *eraseOptions) planAll(ctx context.Context, s *selection.Selection) (plans []erased, err error) {
	for _, t := range s.Logs {
		plans = append(plans, erased{Target: t})
	}
	err = o.eraseEach(ctx, s, plans, true, func(e *erased) error { return o.judge(e.Target, e.Err) })
	plans = slices.DeleteFunc(plans, func(e erased) bool { return e.Err != nil })
	if err = cmp.Or(err, s.Failure("failed the checks, so nothing was erased"), o.checkReadings()); err != nil {
		return nil, err
	}
	isPart := func(f keyForm) bool { return f.reading == asPart }
	o.forms = slices.DeleteFunc(o.forms, isPart)
	for scope, forms := range o.decoded {
		o.decoded[scope] = slices.DeleteFunc(forms, isPart)
	}
	if slices.ContainsFunc(o.given, func(k *givenKey) bool { return k.records[asPart] > 0 }) { // the plans include those records
		return o.planAll(ctx, s)
	}
	return plans, nil
}

// findUnread warns of the groups that have not read a tombstone that is to be erased. It sees only the offsets that
// are stored in the same log directory.
func (o *eraseOptions) findUnread(ctx context.Context, plans []erased) {
	byHome := map[*logdir.Dir]map[offsetslog.TopicPartition]erased{}
	for _, p := range plans {
		if p.Home == nil || p.Remains.Tombstones == 0 {
			continue
		}
		if byHome[p.Home] == nil {
			byHome[p.Home] = map[offsetslog.TopicPartition]erased{}
		}
		byHome[p.Home][offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p
	}
	for home, plans := range byHome {
		d, err := offsets.OpenReadOnly(ctx, o.app, home.Path)
		if err == nil {
			err = errors.Join(o.warnOfGroups(ctx, d, plans), d.CloseLogs())
		}
		if err != nil {
			o.app.Verbosef("cannot check for unread tombstones: %v", err)
		}
	}
}

func (o *eraseOptions) warnOfGroups(ctx context.Context, d *offsets.Dir, plans map[offsetslog.TopicPartition]erased) error {
	groups, unreadable := d.Groups(ctx)
	for _, g := range groups {
		lags, err := d.Lags(ctx, g.Group)
		unreadable = cmp.Or(unreadable, err)
		for _, l := range lags {
			if p, found := plans[l.TopicPartition]; found && l.Offset >= 0 && l.Offset <= p.Remains.LastTombstone {
				o.app.Warnf("group %q has not read the tombstone at offset %d of %s; without it, the group's cache keeps the key's old value",
					g.Group, p.Remains.LastTombstone, p.Name())
			}
		}
	}
	return unreadable
}

// sourcesFirst sorts the plans so that a record which moves on to its target, a retry or a dead letter meanwhile is still found.
func sourcesFirst(plans []erased) {
	stages := map[string]int{}
	for _, p := range plans {
		for _, topic := range p.Remains.Topics {
			stages[topic] = math.MaxInt
			if i := strings.LastIndex(topic, ".retry."); i >= 0 {
				if attempt, err := strconv.Atoi(topic[i+len(".retry."):]); err == nil {
					stages[topic] = attempt
					if attempt > 100 { // consumer.RetryAfter passes a job down through these
						stages[topic] = 1000 - attempt
					}
				}
			}
		}
	}
	stages[erasure.JobsTopic] = -1
	slices.SortStableFunc(plans, func(a, b erased) int { return cmp.Compare(stages[a.Topic], stages[b.Topic]) })
}

func (o *eraseOptions) ask(ctx context.Context, plans []erased) error {
	o.warnOfUnmatched()
	var lines []string
	for _, plan := range plans {
		if plan.matches() {
			lines = append(lines, fmt.Sprintf("%s: %s", app.Visible(plan.Name()), app.Visible(strings.Join(plan.describe(), "; "))))
		}
	}
	return o.app.Confirm(ctx, "erase from "+strings.Join(lines, ",\n      from ")+"?", "nothing was erased")
}

// eraseAll goes on after a failure in one log, and prints what was erased in any case.
func (o *eraseOptions) eraseAll(ctx context.Context, s *selection.Selection, logs []erased) error {
	sourcesFirst(logs)
	for i := range logs {
		logs[i].done = false
	}
	err := o.eraseEach(ctx, s, logs, false, func(e *erased) error {
		if errors.Is(e.Err, seglog.ErrNoSpace) {
			return app.Hint(e.Err, "the same command again, once the disk has room for one segment and the indexes")
		} else if e.Err != nil && e.matches() {
			return app.Hint(e.Err, "the same command again, which completes the erasure")
		}
		return e.Err
	})
	logs = slices.DeleteFunc(logs, func(e erased) bool { return !e.done || e.Err != nil && !e.matches() })
	if err = cmp.Or(err, s.Failure("may still have the records")); err != nil {
		return errors.Join(err, o.printLogs(s, logs, false))
	}
	return o.printAll(s, logs, false)
}
