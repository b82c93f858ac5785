package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/lonesegment"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
)

// followEvery is the polling interval of --follow. The writer is another process, so its files are the
// only source of changes.
const followEvery = 250 * time.Millisecond

// listPasses is after how many polls --follow looks for added partitions again.
const listPasses = 4

// openAttempts is how often --follow tries to open an added partition, which may still lack its files or its leader.
const openAttempts = 10

// patientPasses is after how many polls --follow says that it waits for an open transaction.
const patientPasses = 20

func newCatCommand(a *app.App) *cobra.Command {
	opts := catOptions{
		app:   a,
		key:   app.NewEnum("auto", "auto", "text", "hex", "base64"),
		value: app.NewEnum("auto", "auto", "text", "hex", "base64"),
	}
	cmd := &cobra.Command{
		Use:   "cat PATH...",
		Short: "print, search and follow records",
		Long: `Print the records of logs, by default each value on a line. With several topics, or in
a search of several partitions, each line also has partition, offset, time and key.
Internal topics are read only if they are named.

Records of aborted transactions are left out. cat stops before the oldest open transaction,
and says so on stderr; --from -N counts back from there, and --last looks past it.
--uncommitted prints all records, and marks these with [aborted] or [open transaction].

--from @A --to @B selects exactly the records with A <= time < B, even if timestamps are
out of order. Either flag works alone. --follow ends when it has printed what had arrived when
the clock passed B, and waits for open transactions that hide such records. If --from N
names an offset in a gap, as compaction leaves them, cat begins at the next record and says
so on stderr.

--latest prints what a compacted topic holds now: the last committed record of each key,
by partition and offset. It leaves out deleted keys and records without a key. --from and
the searches choose among these records, and never find an older value. It reads the logs
twice, and keeps only the keys of one topic in memory. After damage, it says that values may
be outdated, and the exit status is 3. A key that is in several of the partitions that it
reads has no latest value: cat names it on stderr instead, and the exit status is 3 too.

--follow says on stderr if records were deleted, or a tombstone has expired, before it could
print them; a broker does not tell of the latter. It fails if printed records are truncated.
It reads a partition that is added to a topic from its start, but takes up no new topic.

--format sets the output for each record. No newline is added:

  %o  offset           %k  key      %K  its length, -1 for null
  %T  time, RFC 3339   %v  value    %V  its length, -1 for null
  %h  headers          %p  position of its batch in the .log file
  %t  topic            %P  partition
  %a  "[aborted] " or "[open transaction] ", with --uncommitted
  %%  a percent sign   \n \t \r \0 \\

Braces choose a form: %k{hex}, %v{base64}, %v{text}, %T{unixms}. Without them, bytes
that are not UTF-8 follow [hex], text with control characters follows [escaped],
and null is <null>. -o raw prints only the unescaped values, with nothing between them.
-o json prints one object per record, from which append --input json makes a copy.

Keys and values with a schema registry's header are printed and searched as JSON. The schemas
come from --registry, or else from the topic _schemas of the same directory, store or cluster.
Internal topics and KRaft snapshots are decoded too; a record of an unknown type or version
stays bytes. Anything else that cannot be decoded follows [undecoded: REASON].
Without --schema, -o raw prints the stored bytes, as the forms in braces do.
--registry none turns decoding off. A search reports each cause for which it cannot decode
a record, and the exit status is 1; --group stops at that record. With --follow, a search
or a group waits for a registry that is down.

Records in a damaged batch are skipped and reported on stderr, and the exit
status is 3.

A PATH may be the URL of a partition in a store. A cluster's store lacks the newest
transaction markers, so cat stops at the first transaction that is open in it.

A PATH may be kafka://HOST:PORT/TOPIC. There, --group starts at a consumer group's offsets,
or at --from where it has none, and commits what was printed or filtered out. cat reads all
partitions without joining the group, so the group must have no running consumers. For a
group, --from @A only chooses the start, and older records after it are printed too.`,
		Example: "  logtool cat orders-0 --from -10\n" +
			`  logtool cat orders-0 --from @-1h --follow --format '%o %T %k %v\n'` + "\n" +
			"  logtool cat /var/lib/kafka/data --key user-42 --last\n" +
			`  logtool cat data --topic prices --latest --format '%k %v\n'` + "\n" +
			"  logtool cat s3://bucket/prefix/orders-0 --from @2026-09-01 -n 10\n" +
			"  logtool cat kafka://localhost:9092/orders --group audit --follow\n" +
			"  logtool cat orders-0 -o json | jq .key",
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read or decode, 2 usage, 3 damage found, or a key without a latest\nvalue, 4 no such offset or topic, or no record matches the search."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd, args) },
	}
	opts.span.AddFlags(cmd, a.Now)
	flags := cmd.Flags()
	flags.Int64VarP(&opts.limit, "limit", "n", 0, "print at most `N` records")
	app.AllowShortCount(cmd, "limit")
	flags.StringVar(&opts.format, "format", `%a%v\n`, "output format of each record, see above")
	flags.BoolVarP(&opts.follow, "follow", "f", false, "wait for new records at the end of the log")
	flags.BoolVar(&opts.control, "control", false, "include control records, such as transaction markers")
	app.AddEnumFlag(cmd, flags, opts.key, "key-encoding", "", "encoding of keys in %k")
	app.AddEnumFlag(cmd, flags, opts.value, "value-encoding", "", "encoding of values in %v")
	flags.BoolVar(&opts.committed, "committed", true, "leave out aborted records, and stop at an open transaction")
	flags.BoolVar(&opts.uncommitted, "uncommitted", false, "also print the records of aborted and open transactions")
	cmd.MarkFlagsMutuallyExclusive("committed", "uncommitted")
	flags.BoolVarP(&opts.reverse, "reverse", "r", false, "newest first; several partitions are merged by time")
	flags.BoolVar(&opts.last, "last", false, "only the last matching record of each partition, for each --key")
	flags.BoolVar(&opts.latest, "latest", false, "only the current record of each key, without deleted keys")
	flags.StringVar(&opts.groupName, "group", "", "for kafka://: continue at the offsets of this `GROUP`, and commit new ones")
	cmd.MarkFlagsMutuallyExclusive("follow", "reverse", "last")
	cmd.MarkFlagsMutuallyExclusive("group", "reverse", "last")
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.filter.addFlags(cmd)
	app.AllowOutput(cmd, "raw")
	return cmd
}

type catOptions struct {
	app                    *app.App
	span                   app.Range
	topics                 []string
	filter                 recordFilter
	limit                  int64
	format, groupName      string
	follow, control        bool
	committed, uncommitted bool
	reverse, last, latest  bool
	key, value             *app.EnumFlag
}

// labelledFormat is the default format for records from several partitions. Like grep, it names the
// source of each line.
const labelledFormat = `%t-%P %o %T %k %a%v\n`

// reverseBytes is the total memory budget for reading logs backwards.
const reverseBytes = 16 << 20

func (o *catOptions) check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("limit") && o.limit < 1 {
		return app.UsageErrorf("--limit %d: want 1 or more", o.limit)
	}
	for _, flag := range []string{"format", "key-encoding", "value-encoding"} {
		if cmd.Flags().Changed(flag) && (o.app.Out.JSON() || o.app.Out.Raw()) {
			return app.UsageErrorf("--%s applies only to text output, not to -o %s", flag, cmd.Flag("output").Value)
		}
	}
	if err := o.checkLatest(); err != nil {
		return err
	}
	if _, _, err := o.span.Split(); err != nil {
		return err
	}
	switch {
	case cmd.Flags().Changed("group") && o.groupName == "":
		return app.UsageErrorf("--group is empty")
	case o.groupName != "" && o.span.To.Base == app.OffsetAtTime:
		return app.UsageErrorf("--group cannot be combined with a time in --to: the records up to a time need not end at one offset")
	}
	if err := o.span.From.Past(o.app.Now()); err != nil && o.groupName != "" {
		return app.UsageErrorf("--from with --group: %v", err)
	}
	return o.filter.prepare(o.app)
}

func (o *catOptions) checkLatest() error {
	for _, flag := range []struct {
		set       bool
		name, why string
	}{
		{o.follow, "--follow", "it prints one state of the topic, and ends"},
		{o.reverse, "--reverse", "it prints in the order of the offsets"},
		{o.last, "--last", "it already prints one record of each key"},
		{o.groupName != "", "--group", "it reads the whole topic, and commits nothing"},
		{!o.committed, "--uncommitted", "only committed records are the value of a key"},
		{o.control, "--control", "a control record is the value of no key"},
		{o.span.To.IsSet(), "--to", "compaction removes the earlier states of a topic"},
	} {
		if o.latest && flag.set {
			return app.UsageErrorf("--latest cannot be combined with %s: %s", flag.name, flag.why)
		}
	}
	return nil
}

func (o *catOptions) run(cmd *cobra.Command, args []string) (err error) {
	o.committed = o.committed && !o.uncommitted
	c := &catter{catOptions: o, refreshed: o.app.Now()}
	defer c.it.Close()
	c.text, err = parseFormat(o.format, o.key.Value, o.value.Value)
	if err != nil {
		return app.UsageErrorf("--format: %v", err)
	}
	if err := o.check(cmd); err != nil {
		return err
	}
	if err := lonesegment.ShowSnapshotsAsLogs(o.app, args); err != nil {
		return err
	}
	s, err := selection.Select(o.app, args, o.topics)
	if err != nil {
		return err
	}
	if o.follow && slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Broker == nil && stores.IsURL(t.Path) }) {
		return app.UsageErrorf("--follow does not apply to a store")
	}
	if o.latest && slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.File != "" }) {
		return app.UsageErrorf("--latest needs a whole partition, not one file: another segment may have newer values")
	}
	if c.text.position && len(selection.ByBroker(s.Logs)) > 0 {
		return app.UsageErrorf("%%p in --format needs files, and does not apply to a broker")
	}
	c.selection = s
	s.Logs = slices.DeleteFunc(s.Logs, func(t logdir.Target) bool { return t.Implicit && t.Internal() && len(o.topics) == 0 })
	mixed := slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Topic != s.Logs[0].Topic })
	if !cmd.Flags().Changed("format") && len(s.Logs) > 1 && (mixed || o.last || o.filter.searches()) {
		c.text, _ = parseFormat(labelledFormat, o.key.Value, o.value.Value)
	}
	c.prepareDecoders()
	if o.groupName != "" {
		c.group, err = openGroup(cmd.Context(), s, o.groupName)
		if err != nil {
			return err
		}
	}
	if err = c.read(cmd.Context()); errors.Is(err, errEnough) {
		err = nil
	}
	if uncommitted := c.group.commit(cmd.Context()); uncommitted != nil && err != nil {
		o.app.Report(uncommitted)
	} else if uncommitted != nil {
		return uncommitted
	}
	if err != nil {
		return err
	}
	return c.result(cmd.Context())
}

// catter is one run of cat.
type catter struct {
	*catOptions
	selection *selection.Selection
	text      recordFormat
	group     *group    // nil without --group
	refreshed time.Time // the logs show everything that had arrived by then

	printed, unmarked int64
	damage            error
	decoders

	it      record.Iterator
	present hit
	line    []byte
}

func (c *catter) result(ctx context.Context) error {
	if c.unmarked > 0 {
		c.app.Warnf("%s from aborted or open transactions: %%a in --format marks them", app.Plural(c.unmarked, "record is", "records are"))
	}
	err := cmp.Or(c.selection.Unread(), c.decodeError())
	if err == nil {
		err = checkTopics(ctx, c.selection.Logs)
	}
	switch {
	case err != nil:
		return err
	case c.damage != nil:
		return app.Silent(app.ErrDamage)
	case c.printed == 0 && c.filter.searches():
		return app.NotFoundf("no record matches")
	}
	return nil
}

// read reads the logs one by one, or all together for --follow and --reverse.
func (c *catter) read(ctx context.Context) error {
	if c.latest {
		return c.readLatest(ctx)
	}
	var together []*source
	for _, t := range c.selection.Logs {
		s, err := c.openSource(t, false)
		switch {
		case err != nil:
		case c.follow || c.reverse:
			defer s.close()
			together = append(together, s)
		case c.last:
			err = s.printLast(ctx)
			s.close()
		default:
			err = s.forward(ctx)
			s.close()
		}
		if err := c.handle(ctx, t, err); err != nil {
			return err
		}
	}
	if c.reverse {
		return c.newestFirst(ctx, together)
	}
	return c.followAll(ctx, together)
}

// handle returns nil if the run goes on with the other logs after this result of one.
func (c *catter) handle(ctx context.Context, t logdir.Target, err error) error {
	if errors.Is(err, errEnough) || c.selection.HandleError(ctx, t, err) != nil {
		return cmp.Or(err, app.Interrupted(ctx))
	}
	return nil
}

// printLast prints the last matching record of a log, or the last one for each --key.
func (s *source) printLast(ctx context.Context) error {
	keys := s.filter.keys
	defer func() { s.filter.keys = keys }()
	s.filter.keys = slices.Clone(keys)
	hits, err := s.backward(ctx, reverseBytes)
	if err != nil {
		return err
	}
	for {
		h, ok, err := hits.Next()
		if !ok {
			return err
		}
		if h.unsearched != nil && (s.filter.unsearchedKey(&h) != nil || s.filter.wantsKey(&h)) {
			if err := s.print(&h); err != nil {
				return err
			}
			continue
		}
		if !s.filter.wantsKey(&h) { // a later record of its key was printed
			continue
		}
		s.filter.keys = slices.DeleteFunc(s.filter.keys, h.hasKey)
		if err := s.print(&h); err != nil || len(s.filter.keys) == 0 {
			return err
		}
	}
}

// newestFirst prints each log backwards, and merges them by time.
func (c *catter) newestFirst(ctx context.Context, sources []*source) error {
	type head struct {
		hit
		of    *source
		older *lookup.Backward[hit]
	}
	var heads []*head // sorted by ascending time
	advance := func(h *head) (err error) {
		var ok bool
		h.hit, ok, err = h.older.Next()
		if ok {
			i, _ := slices.BinarySearchFunc(heads, h.Timestamp, func(other *head, t int64) int { return cmp.Compare(other.Timestamp, t) })
			heads = slices.Insert(heads, i, h)
		}
		return err
	}
	for _, s := range sources {
		hits, err := s.backward(ctx, reverseBytes/len(sources))
		if err == nil {
			err = advance(&head{of: s, older: hits})
		}
		if err := c.selection.HandleError(ctx, s.Target, err); err != nil {
			return err
		}
	}
	for len(heads) > 0 {
		h := heads[len(heads)-1]
		if err := h.of.print(&h.hit); err != nil {
			return err
		}
		heads = heads[:len(heads)-1]
		if err := c.selection.HandleError(ctx, h.of.Target, advance(h)); err != nil {
			return err
		}
	}
	return nil
}

// followAll polls the logs and prints new records until each log has reached --to.
func (c *catter) followAll(ctx context.Context, sources []*source) error {
	_, times, _ := c.span.Split() // check has seen the error
	failures := map[string]int{}
	for pass := 1; ; pass++ {
		for _, s := range sources {
			if err := s.forward(ctx); err != nil {
				return err
			}
			if err := s.endAtTime(ctx); err != nil {
				return err
			}
		}
		sources = slices.DeleteFunc(sources, func(s *source) bool { return s.next >= s.to })
		opening := len(failures) > 0 && times.Ended(c.refreshed)
		if err := cmp.Or(c.app.Out.Flush(), c.group.commit(ctx)); err != nil || len(sources) == 0 && !opening {
			return err
		}
		select {
		case <-time.After(followEvery):
		case <-ctx.Done():
			return app.Interrupted(ctx)
		}
		c.refreshed = c.app.Now()
		var followed []logdir.Target
		for _, s := range sources {
			followed = append(followed, s.Target)
		}
		if err := selection.RefreshBrokers(c.app, followed); err != nil {
			return err
		}
		if err := selection.CheckTopics(c.app, followed); err != nil {
			return err
		}
		for _, s := range sources {
			if err := s.catchUp(); err != nil {
				return err
			}
		}
		if pass%listPasses == 0 || times.Ended(c.refreshed) {
			added, err := c.openAdded(failures)
			for _, s := range added {
				defer s.close()
			}
			if err != nil {
				return err
			}
			sources = append(sources, added...)
		}
	}
}

// endAtTime turns a time in --to into an offset, once the log shows everything that had arrived by that time. It follows
// a pass, so the rest of the log is hidden by an open transaction. Only the records of the range are waited for.
func (s *source) endAtTime(ctx context.Context) error {
	if s.timeEnded || !s.times.Ended(s.refreshed) {
		return nil
	}
	hidden := min(s.to, s.log.Offsets().End)
	s.to, s.timeEnded = s.next, true
	return s.batches(ctx, s.next, hidden, s.times, func(b record.Batch) error {
		if !b.IsControl() && s.times.Touches(b, &s.it) {
			s.to = min(b.NextOffset(), hidden)
		}
		return nil
	})
}

// openAdded opens the partitions that were added to the followed topics. `failures` counts the attempts for those that
// it could not open yet.
func (c *catter) openAdded(failures map[string]int) (sources []*source, _ error) {
	added, err := c.selection.Added()
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(failures, func(path string, _ int) bool { // it may have been deleted
		return !slices.ContainsFunc(added, func(t logdir.Target) bool { return t.Path == path })
	})
	for _, t := range added {
		s, err := c.openSource(t, true)
		if err == nil {
			c.selection.Logs, c.selection.Single = append(c.selection.Logs, t), false
			sources = append(sources, s)
			delete(failures, t.Path)
			if s.next > 0 {
				c.app.Notef("warning: %s: offsets 0 to %d were deleted before they could be shown", s.Name(), s.next-1)
			}
		} else if failures[t.Path]++; failures[t.Path] == openAttempts {
			return sources, fmt.Errorf("the added partition %s: %w", t.Name(), err)
		}
	}
	return sources, nil
}
