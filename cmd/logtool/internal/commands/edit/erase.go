package edit

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/control"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
)

// No message of this command has a key in it, because its output may be logged.

func newEraseCommand(a *app.App) *cobra.Command {
	opts := eraseOptions{app: a}
	cmd := &cobra.Command{
		Use:   "erase PATH...",
		Short: "remove the records of a key, or single records",
		Long: `Remove the records that have one of the keys or offsets, also from the active segment. All
other records keep their offsets, and the log end does not move. A key is compared with the
stored bytes, so give one that has a schema with --key-hex. --offset needs a single partition.

When the command has succeeded, no file of the directory has the records. It does not
overwrite the disk's free blocks, and it lists what else may still have the bytes. If it is
interrupted, run it again. If nothing matches, it says so, and exits with 0.

All partitions are checked before one is changed. Internal topics, transaction markers, open
transactions and offloaded records are refused. So is the offset of a key's latest record in
a compacted topic, if an older one would stay. A stopped directory that ships to a store
needs --remote, and ships the change.

In a log directory, select topics with --topic. On a terminal it asks for confirmation. In a
script, pass --yes.`,
		Example: "  logtool erase /var/lib/kafka/data/orders --key customer-17 --dry-run\n" +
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
	flags.StringArrayVar(&opts.offsets, "offset", nil, "erase the record at offset N, or those from N to M: `N[-M]`; may be repeated")
	flags.Var((*app.SizeFlag)(&opts.choice.BytesPerSecond), "max-rate", "limit on bytes read per second")
	logdir.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, logdir.YesAsks)
	cmd.MarkFlagsOneRequired("key", "key-hex", "offset")
	for _, name := range []string{"key", "key-hex", "offset", "max-rate"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

type eraseOptions struct {
	app                    *app.App
	keys, hexKeys, offsets []string
	topics                 []string
	logdir.Guard

	choice seglog.EraseOptions
	opened map[*logdir.Dir]*seglog.Dir
}

// erased is what one log has lost, or would lose.
type erased struct {
	logdir.Target
	control.Erased
}

func (e erased) matches() bool { return len(e.Segments)+len(e.Files) > 0 }

func (o *eraseOptions) run(ctx context.Context, args []string) error {
	if err := errors.Join(o.parseKeys(), o.parseOffsets()); err != nil {
		return err
	}
	s, err := selectToRewrite(o.app, args, o.topics, "erase from")
	if err != nil {
		return err
	}
	if err := o.checkOnePartition(s); err != nil {
		return err
	}
	if err := o.Allow(s.Logs, o.CheckSettings, o.CheckEnd, o.checkRaft, o.checkStore); err != nil {
		return err
	}
	plans, err := o.planAll(ctx, s)
	switch {
	case err != nil:
		return err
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

// parseKeys refuses an empty value, which an unset shell variable gives.
func (o *eraseOptions) parseKeys() error {
	if slices.Contains(o.keys, "") || slices.Contains(o.hexKeys, "") {
		return app.Hint(app.UsageErrorf("a key is empty"), "--key-hex 0x, if you mean the key of no bytes")
	}
	for _, key := range o.keys {
		o.choice.Keys = append(o.choice.Keys, []byte(key))
	}
	for i, text := range o.hexKeys {
		key, err := hex.AppendDecode([]byte{}, []byte(strings.TrimPrefix(text, "0x")))
		if err != nil {
			return app.UsageErrorf("--key-hex number %d: want pairs of hex digits", i+1)
		}
		o.choice.Keys = append(o.choice.Keys, key)
	}
	return nil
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
func (o *eraseOptions) checkOnePartition(s *logdir.Selection) error {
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

// planAll makes a dry run in every log, and fails if one of them fails.
func (o *eraseOptions) planAll(ctx context.Context, s *logdir.Selection) (plans []erased, err error) {
	err = s.Visit(ctx, func(t logdir.Target) error {
		res, err := o.plan(ctx, t)
		if o.DryRun && errors.Is(err, seglog.ErrEraseRefused) {
			o.Refused = true
			o.app.Warnf("a real run would fail: %v", err)
			return nil
		}
		if err == nil {
			plans = append(plans, erased{t, res})
		} else if errors.Is(err, seglog.ErrCorrupt) {
			return app.Hint(err, "logtool repair "+typed.ShellWord(t.Path)+" to see the possible repairs")
		}
		return err
	})
	return plans, cmp.Or(err, s.Failure("failed the checks, so nothing was erased"))
}

func (o *eraseOptions) plan(ctx context.Context, t logdir.Target) (res control.Erased, err error) {
	progress := o.app.Progress("searching " + t.Path)
	defer progress.Clear()
	choice := o.choice
	choice.DryRun = true
	if server, err := o.ServerOf(t); err != nil {
		return res, err
	} else if server != nil {
		return server.Erase(ctx, t.Dir, choice, progress.Update)
	}
	opts := t.WriteOptions() // the checks depend on the cleanup policy
	opts.ReadOnly = true
	log, err := openExisting(o.app, t.Path, opts)
	if err != nil {
		return res, err
	}
	res, err = control.Erase(ctx, log, choice, progress.Update)
	return res, errors.Join(err, log.Close())
}

func (o *eraseOptions) ask(ctx context.Context, plans []erased) error {
	var lines []string
	for _, plan := range plans {
		if plan.matches() {
			lines = append(lines, fmt.Sprintf("%s: %s", app.Visible(plan.Name()), app.Visible(strings.Join(plan.describe(), "; "))))
		}
	}
	return o.app.Confirm(ctx, "erase from "+strings.Join(lines, ",\n      from ")+"?", "nothing was erased")
}

// eraseAll goes on after a failure in one log, and prints what was erased in any case.
func (o *eraseOptions) eraseAll(ctx context.Context, s *logdir.Selection, plans []erased) (err error) {
	o.opened = map[*logdir.Dir]*seglog.Dir{}
	var done []erased
	for _, plan := range plans {
		res, failure := o.erase(ctx, s, plan)
		if failure == nil || res.matches() {
			done = append(done, res)
		}
		if errors.Is(failure, seglog.ErrNoSpace) {
			failure = app.Hint(failure, "the same command again, once the disk has room for one segment")
		} else if failure != nil && res.matches() {
			failure = app.Hint(failure, "the same command again, which completes the erasure")
		}
		if err = s.HandleError(ctx, plan.Target, failure); err != nil {
			break
		}
	}
	for _, d := range o.opened {
		err = errors.Join(err, d.Close())
	}
	if err = cmp.Or(err, s.Failure("may still have the records")); err != nil {
		return errors.Join(err, o.printLogs(s, done, false))
	}
	return o.printAll(s, done, false)
}

// erase erases the records of one log, through the server if one holds it.
func (o *eraseOptions) erase(ctx context.Context, s *logdir.Selection, plan erased) (erased, error) {
	res := erased{Target: plan.Target}
	progress := o.app.Progress("erasing from " + plan.Path)
	defer progress.Clear()
	server, err := plan.Server()
	switch {
	case err != nil:
		return res, err
	case server != nil:
		res.Erased, err = server.Erase(ctx, plan.Dir, o.choice, progress.Update)
		return res, err
	case !plan.matches() && !o.mayHaveCopies(plan.Target): // an open for writing would change files
		return plan, nil
	}
	log, release, err := o.open(s, plan.Target)
	if err != nil {
		return res, err
	}
	res.Erased, err = control.Erase(ctx, log, o.choice, progress.Update)
	return res, errors.Join(err, release())
}
