package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

func newRepairCommand(a *app.App) *cobra.Command {
	opts := repairOptions{app: a, losses: losses{app: a}}
	cmd := &cobra.Command{
		Use:   "repair PATH...",
		Short: "remove damage from a log in place",
		Long: `Show what is needed to repair a log in place, and repair it if --yes is given. Without
--yes, the last line is the command that does what was shown.
To leave the log untouched, use recover, which copies the valid batches elsewhere.

Valid batches are not changed. Removed bytes are saved in the log's directory, in .cut
files named after the segment, the position and a hash. Indexes that disagree with the
log are rebuilt. The command is safe to interrupt and to run again. For each range of lost
offsets it gives the times of the records around it, and the groups whose committed offsets
are not past it.

A batch whose only fault is its length field is kept. If the end of the log is lost, an
empty batch covers the lost offsets, so that consumers can reach the log end offset.
It first fetches what is intact in the store or one-time backup that --remote names. A
running server uses its own store by default.

To give up a partition whose directory is lost, name that directory. It is created again,
empty, and its groups and transactions are reset. To take back the directory of a deleted
partition, name it, and add --force TOPIC.

If "logtool serve" holds the directory, the server does the work. It takes a damaged
partition offline meanwhile, also without --yes. All other partitions stay available.`,
		Example:           "  logtool repair orders-0\n  logtool repair /var/lib/kafka/data --topic orders --yes",
		GroupID:           app.GroupCheck,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 no damage, or repaired, 1 could not read or write, 2 usage, 3 damage was found and is still\n" +
			"there, or no record is left, 4 no such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	cmd.Flags().BoolVar(&opts.apply, "apply", false, "the same as --yes")
	opts.AddConfirmFlags(cmd, safety.YesActs)
	opts.AddForceFlag(cmd)
	selection.AddTopicFlag(cmd, &opts.topics)
	return cmd
}

type repairOptions struct {
	app    *app.App
	apply  bool
	topics []string
	safety.Guard

	losses    losses
	partition string          // label of the current log, if there are several
	planned   []logdir.Target // the logs that a dry run would repair
}

func (o *repairOptions) run(ctx context.Context, args []string) error {
	o.apply = (o.apply || o.Yes) && !o.DryRun
	o.DryRun = !o.apply
	if err := o.takeBack(args); err != nil {
		return err
	}
	s, err := selection.SelectToRepair(o.app, args, o.topics)
	if err == nil {
		if len(o.topics) == 0 && !slices.ContainsFunc(s.Dirs, (*logdir.Dir).IsServed) {
			s.Logs = s.WithMetadata()
		}
		err = o.Allow(s.Logs, o.CheckRecovery)
	}
	if err != nil {
		return err
	}
	rewindsErr := o.repairRewinds(s)
	settingsErr := o.repairSettings(ctx, s)
	sound := int64(0)
	err = s.Visit(ctx, func(t logdir.Target) error {
		r, err := o.repair(ctx, t, !s.Single)
		if errors.Is(err, fs.ErrNotExist) {
			return logdir.ExplainAbsent(o.app, t.Path, err)
		} else if err != nil {
			return notALogHint(err)
		}
		o.partition = s.Label(t)
		if !s.Single && !r.Needed() && r.Damage == 0 && !o.app.Out.JSON() {
			sound++
			return nil
		}
		if r.Needed() {
			o.planned = append(o.planned, t)
		}
		if err := o.print(r, o.losses.describe(ctx, t, lostBy(r))); err != nil {
			return err
		}
		return o.result(t, r)
	})
	if sound > 0 {
		o.app.Out.Linef("nothing to repair in %s", app.Plural(sound, "partition", "partitions"))
	}
	if err != nil {
		return err
	}
	filesErr := cmp.Or(rewindsErr, settingsErr)
	err = cmp.Or(filesErr, s.Failure(o.word("not fully repaired", "in need of repair")))
	if o.apply || s.Single || (len(o.planned) == 0 && !app.IsDamage(filesErr)) {
		return err
	}
	if err == nil {
		o.app.Suggest(o.commandForAll(s))
	}
	return app.Hint(err, o.commandForAll(s))
}

// takeBack accepts the folders of deleted partitions that both an argument and --force name.
func (o *repairOptions) takeBack(args []string) error {
	for _, path := range args {
		t := logdir.TargetAt(o.app, path)
		if !o.apply || t.Home == nil || !o.Forces(t) {
			continue
		}
		taken, err := logfiles.TakeBack(o.app.FS, t.Home.PartitionPath(t.Dir))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if taken {
			o.app.Warnf("%s is a partition again; its topic's settings and its groups' offsets were deleted, so set retention.ms "+
				"with logtool topics alter before a server applies its default", path)
			logdir.Forget(o.app)
		}
	}
	return nil
}

// command returns the command that does what a dry run has shown for args, which are quoted for a shell.
func (o *repairOptions) command(args string) string {
	if dir := o.app.Broker.MetadataDir; dir != "" {
		args += " --metadata-dir " + typed.ShellWord(dir)
	}
	return "logtool repair " + args + o.ForceFlags() + " --yes"
}

// commandForAll is command for a selection of several logs.
func (o *repairOptions) commandForAll(s *selection.Selection) string {
	topics := ""
	for _, topic := range o.topics {
		topics += " --topic " + typed.ShellWord(topic)
	}
	homes := s.Homes()
	if len(homes) == 1 {
		return repairadvice.WithStore(o.app, homes[0].Path, o.command(s.String()+topics))
	}
	if !slices.ContainsFunc(homes, func(d *logdir.Dir) bool { return repairadvice.OmittedStore(o.app, d.Path) != "" }) {
		return o.command(s.String() + topics)
	}
	// Each log directory has its own store, and a command takes only one.
	var paths, commands []string
	for _, t := range o.planned {
		paths = append(paths, t.Path)
	}
	if len(o.topics) == 0 {
		for _, d := range s.Dirs {
			paths = slices.DeleteFunc(paths, func(path string) bool { return filepath.Dir(path) == filepath.Clean(d.Path) })
			paths = append(paths, d.Path)
		}
	}
	for _, path := range paths {
		commands = append(commands, repairadvice.WithStore(o.app, path, o.command(typed.ShellWord(path))))
	}
	return strings.Join(commands, " && ")
}

// repair repairs a log, or only plans the repair in a dry run. With lookFirst it plans first, so that a
// healthy log is never locked.
func (o *repairOptions) repair(ctx context.Context, t logdir.Target, lookFirst bool) (seglog.RepairReport, error) {
	if cause := t.Misplaced(); cause != nil {
		return seglog.RepairReport{}, app.Damagef("a repair cannot bring %s online: %w", t.Name(), cause)
	}
	o.app.WarnOfMissingJournal(t.Path)
	progress := o.app.Progress("checking " + t.Name())
	defer progress.Clear()
	metadata, raft := t.Topic == brokermeta.MetadataTopic, layout.IsRaftLog(t.Name())
	if server, err := t.Server(); err != nil {
		return seglog.RepairReport{}, err
	} else if server != nil && metadata {
		return seglog.RepairReport{}, fmt.Errorf("%s can be repaired only while the server is stopped", t.Name())
	} else if server != nil { // the server always looks first
		return server.Repair(ctx, t.Dir, seglog.RepairOptions{Apply: o.apply, Progress: progress.Update, Remote: o.app.Remote})
	}
	if lookFirst || metadata || raft || o.DryRun {
		plan, err := seglog.Repair(ctx, t.Path, seglog.RepairOptions{Progress: progress.Update, Remote: o.app.Remote})
		if err == nil && metadata && losesRecords(plan) {
			err = o.CheckInternal(t)
		} else if err == nil && losesRecords(plan) {
			err = o.CheckRaft(o.app, t, health.ReplaceRaftNode)
		}
		if err != nil || o.DryRun || !plan.Needed() {
			return plan, err
		}
	}
	r, err := seglog.Repair(ctx, t.Path, seglog.RepairOptions{
		Apply: true, IndexIntervalBytes: t.IndexInterval(), Progress: progress.Update, Remote: o.app.Remote,
	})
	if err == nil && o.app.Remote == nil && (losesRecords(r) || r.EndLost) && backup.Ships(vfs.OS, t.Path) {
		progress.Clear()
		o.app.Warnf("%s: its store was not asked; the next start with the store, or a repair with --remote URL, puts back what that has", t.Name())
	}
	return r, err
}

func losesRecords(r seglog.RepairReport) bool {
	return len(r.Gaps)+len(r.Replaced) > 0 || r.Missing.First < r.Missing.Next || r.Filled.First < r.Filled.Next ||
		slices.ContainsFunc(r.Removed, func(d seglog.DamagedRange) bool { return d.Kind != "zero_tail" || r.Damage > 0 })
}

// beginsAgain reports whether the repair has found no segment at all, and gives the log an empty one.
func beginsAgain(r seglog.RepairReport) bool {
	return slices.Contains(r.Rebuilt, layout.LogName(r.End))
}

// result returns the error that sets the exit status for one log.
func (o *repairOptions) result(t logdir.Target, r seglog.RepairReport) error {
	dir := typed.ShellWord(t.Path)
	if others := t.OtherReplicas(); len(others) > 0 && losesRecords(r) {
		o.app.Warnf("%s may still have the lost records of %s: if so, move this replica out of the log directory and let the broker fetch it again", safety.NodesText(others), t.Name())
	}
	if o.app.Remote != nil && losesRecords(r) && len(r.InStore) == 0 {
		o.app.Warnf("%s: the store lacks the lost records, or has them from before a repair, compaction, erasure or truncation; "+
			"only a restore can read such a copy", t.Name())
	}
	for _, name := range r.InStore {
		o.app.Warnf("%s: the remote store has a copy of %s; %s", t.Name(), name,
			o.word("its records are readable again once the segment is offloaded", "with --remote URL the repair downloads it, and loses no record"))
	}
	warnOfLostOutcomes(o.app, t.Name(), r.LostOutcomes, o.DryRun)
	for _, producer := range r.Undecided {
		if !slices.ContainsFunc(r.LostOutcomes, func(l seglog.LostOutcome) bool { return l.ProducerID == producer }) {
			o.app.Warnf("%s: a transaction marker of producer %d may be lost; if the transaction is still open, seglog's "+
				"coordinator gives it the stored outcome or aborts it: see logtool transactions", t.Name(), producer)
		}
	}
	if r.Records == 0 && losesRecords(r) && !beginsAgain(r) {
		return app.Hint(app.Damagef("the repair %s no record at all", o.word("has left", "would leave")), "a backup or another replica")
	}
	if r.Needed() && !o.apply && r.Damage == 0 {
		o.app.Suggest(o.command(dir))
		return nil
	}
	if beginsAgain(r) && !o.apply {
		return app.Hint(app.Damagef("the partition's directory is missing, or has no segment; nothing was changed"),
			"put it back, or give up its records with "+o.command(dir))
	}
	if r.Needed() && !o.apply {
		repair := repairadvice.WithStore(o.app, t.Path, o.command(dir))
		if losesRecords(r) {
			suggestFetch(o.app, repairadvice.FetchFirst(o.app, repair))
		}
		return app.Hint(app.Damagef("nothing was changed"), "logtool recover "+dir+" --output-dir NEW, or "+repair)
	}
	for _, p := range r.Left {
		if p.Severity == seglog.Damage {
			return app.Hint(app.Damagef("some damage cannot be repaired"), "logtool verify "+dir)
		}
	}
	return nil
}

func warnOfLostOutcomes(a *app.App, log string, all []seglog.LostOutcome, dryRun bool) {
	verb := "is"
	if dryRun {
		verb = "would be"
	}
	for _, o := range all {
		result := verb + " aborted, because its outcome is unknown; logtool cat --uncommitted still shows the records"
		if !o.Aborted {
			result = verb + " left to the producer's next marker, because other markers take all lost offsets: check its records"
		}
		a.Warnf("%s: a transaction marker of producer %d may be lost; the transaction at %v %s",
			log, o.ProducerID, o.Offsets, result)
	}
}

func (o *repairOptions) print(r seglog.RepairReport, lost []loss) error {
	out := o.app.Out
	if out.JSON() {
		return o.emit(r, lost)
	}
	o.app.LogHeading(o.partition)
	for _, name := range r.Downloaded {
		out.Linef("%s %s by its copy in the remote store", name, o.word("was replaced", "would be replaced"))
	}
	for _, name := range r.Saved {
		out.Linef("the replaced bytes are saved as %s", name)
	}
	for _, m := range r.Replaced {
		out.Linef("%s", out.Paint(app.Bad, fmt.Sprintf("%s is another version of the segment, and %s: %v may be lost or outdated",
			layout.LogName(m.First), o.word("is accepted", "would be accepted"), m)))
	}
	for _, m := range r.Mended {
		out.Linef("%s: position %d: only the length is wrong; the batch %s", m.File, m.Position, o.word("is kept", "would be kept"))
	}
	for _, d := range r.Removed {
		if err := out.Linef("%s", out.Paint(app.Bad, d.String())); err != nil {
			return err
		}
		if d.SavedAs != "" {
			if err := out.Linef("  %s %s", o.word("saved as", "would be saved as"), d.SavedAs); err != nil {
				return err
			}
		}
	}
	if m := r.Missing; m.First < m.Next {
		if err := out.Linef("%s", out.Paint(app.Bad, fmt.Sprintf("offsets %d to %d are missing at the end; the log %s after them", m.First, m.Next-1, o.word("continues", "would continue")))); err != nil {
			return err
		}
	}
	for _, m := range r.Gaps {
		if err := out.Linef("%s", out.Paint(app.Bad, fmt.Sprintf("%v were lost with their segment; the gap %s", m, o.word("is accepted", "would be accepted")))); err != nil {
			return err
		}
	}
	for _, l := range lost {
		for _, line := range l.lines() {
			out.Linef("%s", line)
		}
	}
	for _, offset := range r.Aborts {
		out.Linef("the abort marker at offset %d %s from the transaction index", offset, o.word("is rebuilt", "would be rebuilt"))
	}
	for _, offset := range r.Decided {
		out.Linef("a transaction marker %s at offset %d from __transaction_state", o.word("is rebuilt", "would be rebuilt"), offset)
	}
	if r.Filled.First < r.Filled.Next {
		out.Linef("an empty batch %s for %v, so that consumers reach the end", o.word("was written", "would be written"), r.Filled)
	}
	for _, name := range r.Rebuilt {
		if err := out.Linef("%s %s", o.word("rebuilt", "would rebuild"), name); err != nil {
			return err
		}
	}
	for _, name := range r.SetAside {
		if err := out.Linef("%s %s", o.word("renamed to .cut:", "would rename to .cut:"), name); err != nil {
			return err
		}
	}
	for _, p := range r.Left {
		if err := out.Linef("left: %s", p); err != nil {
			return err
		}
	}
	return o.summary(r)
}

func (o *repairOptions) word(done, planned string) string {
	if o.apply {
		return done
	}
	return planned
}

func (o *repairOptions) summary(r seglog.RepairReport) error {
	if !r.Needed() {
		return o.app.Out.Linef("nothing to repair")
	}
	if r.UnshippedLost {
		o.app.Out.Linef("%s", o.app.Out.Paint(app.Bad, "records that were not shipped may be lost; groups and transactional producers "+o.word("are reset", "would be reset (dry run)")))
	}
	if r.EndLost || beginsAgain(r) {
		text := fmt.Sprintf("the end of the log is lost, with any records from offset %d on", r.End)
		if beginsAgain(r) {
			text = fmt.Sprintf("all segments on the disk are lost, with their records, and the log %s at offset %d", o.word("continues", "would continue"), r.End)
		}
		text += "; groups and transactional producers " + o.word("are reset", "would be reset")
		o.app.Out.Linef("%s", o.app.Out.Paint(app.Bad, text))
	}
	if len(r.Downloaded) > 0 && !losesRecords(r) && !r.EndLost {
		if r.UnshippedLost {
			return nil
		}
		return o.app.Out.Linef("no record %s", o.word("is lost", "would be lost (dry run)"))
	}
	bytes := int64(0)
	for _, d := range r.Removed {
		bytes += d.Length
	}
	return o.app.Out.Linef("%s %s, %s; %s in %s %s%s",
		o.word("removed", "would remove"), app.Plural(int64(len(r.Removed)), "range", "ranges"), o.app.Out.Size(bytes),
		app.Plural(r.Records, "record", "records"), app.Plural(r.Batches, "batch", "batches"), o.word("remain", "would remain"),
		o.word("", " (dry run)"))
}

func (o *repairOptions) emit(r seglog.RepairReport, lost []loss) error {
	out := o.app.Out
	for _, d := range r.Removed {
		obj := addRange(o.app.LogObject("removed", o.partition), d)
		if d.SavedAs == "" {
			obj.Null("sha256").Null("saved_as")
		} else {
			obj.String("sha256", d.SHA256).Text("saved_as", d.SavedAs)
		}
		if err := out.Emit(obj); err != nil {
			return err
		}
	}
	if m := r.Missing; m.First < m.Next {
		if err := out.Emit(o.app.LogObject("missing", o.partition).Int("first_offset", m.First).Int("last_offset", m.Next-1)); err != nil {
			return err
		}
	}
	for _, m := range r.Gaps {
		if err := out.Emit(o.app.LogObject("gap", o.partition).Int("first_offset", m.First).Int("last_offset", m.Next-1)); err != nil {
			return err
		}
	}
	for _, m := range r.Replaced {
		out.Emit(o.app.LogObject("replaced", o.partition).Int("first_offset", m.First).Int("last_offset", m.Next-1))
	}
	if r.EndLost {
		out.Emit(o.app.LogObject("end_lost", o.partition).Int("end_offset", r.End))
	}
	if r.UnshippedLost {
		out.Emit(o.app.LogObject("unshipped_lost", o.partition).Int("end_offset", r.End))
	}
	for _, l := range lost {
		if err := l.emit(o.app, o.partition); err != nil {
			return err
		}
	}
	for _, m := range r.Mended {
		out.Emit(o.app.LogObject("mended", o.partition).Text("file", m.File).Int("position", m.Position).Int("size", m.Size))
	}
	if m := r.Filled; m.First < m.Next {
		out.Emit(o.app.LogObject("filled", o.partition).Int("first_offset", m.First).Int("last_offset", m.Next-1))
	}
	for _, group := range []struct {
		kind  string
		names []string
	}{{"downloaded", r.Downloaded}, {"saved", r.Saved}, {"rebuilt", r.Rebuilt}, {"set_aside", r.SetAside}} {
		for _, name := range group.names {
			if err := out.Emit(o.app.LogObject(group.kind, o.partition).Text("file", name)); err != nil {
				return err
			}
		}
	}
	for _, p := range r.Left {
		if err := out.Emit(addProblem(o.app.LogObject("left", o.partition), p)); err != nil {
			return err
		}
	}
	return out.Emit(o.app.LogObject("repaired", o.partition).Bool("applied", r.Applied).Bool("dry_run", !o.apply).
		Int("removed", int64(len(r.Removed))).Int("batches", r.Batches).Int("records", r.Records).Int("end_offset", r.End))
}
