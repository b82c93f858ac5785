package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// guard has the flags by which every command that writes is confirmed, and refuses what
// a log directory shows to be wrong. A log that lies alone is its owner's business.
type guard struct {
	dryRun, yes     bool
	force           []string
	replicasStopped bool
	refused         bool // a real run would be
}

// What --yes means, by what the command does without it.
const (
	yesAsks   = "do not ask"
	yesActs   = "do it"
	yesAnyway = "do it; this command does not ask anyway"
)

func (g *guard) addConfirmFlags(cmd *cobra.Command, yes string) {
	cmd.Flags().BoolVar(&g.dryRun, "dry-run", false, "tell what would be done, and change nothing")
	cmd.Flags().BoolVar(&g.yes, "yes", false, yes)
}

func (g *guard) addForceFlag(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&g.force, "force", nil, "change this `TOPIC` although its directory says that it is wrong")
	completeFlag(cmd, "force")
}

func (g *guard) addReplicasFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&g.replicasStopped, "all-replicas-stopped", false, "all replicas are stopped and will be copied from here")
}

// refuse ends a real run. A dry run goes on with a warning.
func (g *guard) refuse(app *App, reason, try string) error {
	if g.dryRun {
		g.refused = true
		app.warnOnce("a real run would be refused: %s; try: %s", reason, try)
		return nil
	}
	return Hint(errors.New("refused: "+reason), try)
}

func (g *guard) unlessForced(t target, reason string) error {
	if slices.Contains(g.force, t.Topic) {
		return nil
	}
	return g.refuse(t.home.app, reason, "--force "+t.Topic+", if you are sure")
}

// checkInternal refuses to delete from, or add to, the logs of Kafka's own state.
func (g *guard) checkInternal(t target) error {
	if !t.internal() {
		return nil
	}
	holds := map[string]string{
		brokermeta.MetadataTopic:     "the metadata of the cluster, without which the broker does not start",
		brokermeta.OffsetsTopic:      "all groups and their offsets",
		brokermeta.TransactionsTopic: "the state of all transactions",
		brokermeta.ShareTopic:        "what share groups have read",
		brokermeta.RemoteLogTopic:    "the list of segments in remote storage",
	}
	return g.unlessForced(t, fmt.Sprintf("%s is an internal topic: it holds %s", t.Topic, holds[t.Topic]))
}

func (g *guard) checkCompacted(t target) error {
	const loses = "compaction would leave only the last record of each key"
	switch s := t.settings(); {
	case t.home == nil:
	case t.Topic == brokermeta.MetadataTopic:
		return g.checkInternal(t)
	case s.CleanupPolicy.Compacts():
	case s.policyKnown:
		return g.unlessForced(t, fmt.Sprintf("%s is not a compacted topic: %s", t.Topic, loses))
	case t.home.isBrokers():
		return g.unlessForced(t, fmt.Sprintf("the broker has never compacted %s, and no metadata says that it should: %s", t.Topic, loses))
	}
	return nil
}

func (t target) otherReplicas() []int32 {
	if t.home == nil {
		return nil
	}
	cluster, _ := t.home.cluster()
	return cluster.OtherReplicas(t.Topic, t.Partition)
}

func nodesText(nodes []int32) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ", ")
	if len(nodes) == 1 {
		return "node " + list
	}
	return "nodes " + list
}

// checkReplicas refuses to append to one of several replicas.
func (g *guard) checkReplicas(t target) error {
	if t.home == nil {
		return nil
	}
	app := t.home.app
	_, err := t.home.cluster()
	switch others := t.otherReplicas(); {
	case errors.Is(err, brokermeta.ErrNone) && app.broker.metadataDir != "":
		return UsageErrorf("--metadata-dir %s: %v", app.broker.metadataDir, err)
	case err != nil && !g.replicasStopped && brokermeta.HadBroker(app.FS, t.home.path):
		app.warnOnce("cannot tell whether there are other replicas: %v; see --metadata-dir", err)
	case len(others) > 0 && g.replicasStopped:
		app.warnOnce("copy %s to %s before you start any broker", t.path, nodesText(others))
	case len(others) > 0:
		return g.refuse(app,
			fmt.Sprintf("%s has other replicas, on %s: a change made only here is truncated away, or leaves replicas that differ", t.name(), nodesText(others)),
			"make the change through the running cluster; or stop all replicas, add --all-replicas-stopped, and copy "+t.name()+" to the others")
	}
	return nil
}

// checkUser refuses a user whose files the broker could not write to. Only root can give
// files to the directory's owner.
func (g *guard) checkUser(t target) error {
	if t.home == nil || !t.home.isBrokers() {
		return nil
	}
	info, err := t.home.app.FS.Stat(t.path)
	if err != nil {
		return nil // the command will meet that itself
	}
	owner, _, ok := vfs.Owner(info)
	if me := os.Geteuid(); !ok || me == 0 || owner == 0 || me == owner {
		return nil
	}
	return g.refuse(t.home.app, fmt.Sprintf("%s belongs to user %d, who could not write to files of yours", t.path, owner),
		fmt.Sprintf("sudo -u '#%d' logtool ..., or run it as root", owner))
}

// checkEnd refuses a broker's log that ends below its checkpoint. Opening it for writing
// would give offsets out again, and erase the evidence of the loss.
func (g *guard) checkEnd(t target) error {
	if t.home == nil || !t.home.isBrokers() || t.home.has(filepath.Join(t.name(), layout.UntouchedName)) || dirHeldByWriter(t.home.app.FS, t.path) {
		return nil
	}
	log, err := t.home.app.openTarget(t)
	if err != nil {
		return nil // the command will meet that itself
	}
	defer log.Close()
	if want, _ := t.home.checkpointed(layout.RecoveryPointName, t.Dir); log.Offsets().End < want {
		return Hint(Damagef("%s ends at offset %d, but the broker had it on disk up to %d", t.path, log.Offsets().End, want),
			"logtool repair "+typed.ShellWord(t.path))
	}
	return nil
}

// allow runs the checks of every change, and more, on all logs before any is touched.
func (g *guard) allow(logs []target, more ...func(target) error) error {
	for _, check := range append(more, g.checkUser) {
		for _, t := range logs {
			if err := check(t); err != nil {
				return err
			}
		}
	}
	return nil
}

// OpenToWrite opens the log in dir for writing, and says on stderr what recovery has
// done to it. One from which good batches would be cut is refused, unless opts say
// otherwise.
func (app *App) OpenToWrite(dir string, opts seglog.Options) (*seglog.Log, error) {
	app.Verbosef("opening %s for writing", dir)
	log, err := seglog.Open(dir, opts)
	if errors.Is(err, seglog.ErrCorrupt) {
		return nil, Hint(err, "logtool repair "+dir+", which tells what can be done about it, or logtool verify "+dir)
	}
	if err != nil {
		return nil, err
	}
	if err := app.tellRecovery(dir, log); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// tellRecovery says what was found and done when a log was opened for writing.
func (app *App) tellRecovery(dir string, log *seglog.Log) error {
	s, err := log.Stats()
	if err != nil {
		return err
	}
	r := s.Recovery
	for _, c := range r.Cut {
		app.Warnf("%s: cut %s at position %d%s", filepath.Join(dir, c.File), plural(c.Bytes, "byte", "bytes"), c.Position, reasonText(c.Reason))
	}
	ended := len(r.Cut) > 0
	for _, name := range r.SetAside {
		what := "a file that was set aside"
		f, ok := layout.CutOf(name)
		switch {
		case ok && f.Kind == layout.Log:
			what = "good batches that were cut off"
		case ok && f.Kind.Segment():
			what = fmt.Sprintf("the %s of a segment that was cut off", f.Kind)
		case ok:
			what = fmt.Sprintf("the %s as it was, which is damaged", f.Kind)
		}
		ended = ended || f.Kind.Segment()
		app.Warnf("%s keeps %s", filepath.Join(dir, name), what)
	}
	if ended {
		app.Warnf("%s: the log goes on at offset %d", dir, s.End)
	}
	for _, damage := range r.Damaged {
		app.Warnf("%s: left as it is: %v", dir, damage)
	}
	for _, m := range r.Missing {
		app.Warnf("%s: %v are missing: the segment that held them is lost", dir, m)
	}
	if r.StateLost {
		app.Warnf("%s: the state file is lost: records that were deleted at the start of the log may be back", dir)
	}
	if r.Restarted {
		app.Warnf("%s: the segments are gone: the log goes on at offset %d", dir, s.End)
	}
	for _, base := range r.Split {
		app.Warnf("%s: the segment at offset %d was split: it had more than its indexes can address", dir, base)
	}
	for _, name := range r.Swapped {
		app.Verbosef("put %s in place", filepath.Join(dir, name))
	}
	for _, name := range r.Removed {
		app.Verbosef("removed %s, a leftover", filepath.Join(dir, name))
	}
	return nil
}

// reasonText is why bytes were cut, and which offsets they claim.
func reasonText(err error) string {
	var damage *seglog.CorruptionError
	switch {
	case err == nil:
		return ""
	case !errors.As(err, &damage):
		return ": " + err.Error()
	case damage.FirstOffset < 0:
		return ": " + damage.Err.Error()
	}
	return fmt.Sprintf(", from offset %d on: %v", damage.FirstOffset, damage.Err)
}
