// Package safety refuses the changes that would harm a log directory, a standby's copy or a backup.
package safety

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/vfs"
)

// Guard holds the confirmation flags of commands that write, and refuses changes that would harm a log
// directory. It does not check a standalone log.
type Guard struct {
	DryRun, Yes     bool
	force           []string
	replicasStopped bool
	Refused         bool // a dry run found that the real run would be refused
}

// The descriptions of --yes. They differ in what the command does without the flag.
const (
	YesAsks   = "do not ask for confirmation"
	YesActs   = "apply the changes"
	YesAnyway = "has no effect: this command does not ask for confirmation"
)

// AddConfirmFlags adds --dry-run and --yes. yes is the description of --yes.
func (g *Guard) AddConfirmFlags(cmd *cobra.Command, yes string) {
	cmd.Flags().BoolVar(&g.DryRun, "dry-run", false, "show what would be done, and change nothing")
	cmd.Flags().BoolVar(&g.Yes, "yes", false, yes)
}

// AddForceFlag adds --force, which overrides the checks for the topics that it names.
func (g *Guard) AddForceFlag(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&g.force, "force", nil, "change this `TOPIC` even if a safety check refuses")
	app.CompleteFlag(cmd, "force")
}

// ForceFlags repeats the --force flags of this run for a suggested command. Each begins with a space.
func (g *Guard) ForceFlags() (flags string) {
	for _, topic := range g.force {
		flags += " --force " + typed.ShellWord(topic)
	}
	return flags
}

// AddReplicasFlag adds --all-replicas-stopped, which overrides CheckReplicas.
func (g *Guard) AddReplicasFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&g.replicasStopped, "all-replicas-stopped", false, "confirm that all replicas are stopped and that you will copy this one to the others")
}

// Refuse returns an error in a real run. In a dry run it prints a warning and returns nil.
func (g *Guard) Refuse(a *app.App, reason, try string) error {
	if g.DryRun {
		g.Refused = true
		a.WarnOnce("a real run would be refused: %s; try: %s", reason, try)
		return nil
	}
	return app.Hint(errors.New("refused: "+reason), try)
}

// Forces reports whether --force names t.
func (g *Guard) Forces(t logdir.Target) bool {
	return slices.Contains(g.force, t.Topic) || slices.Contains(g.force, t.ForceName())
}

// UnlessForced refuses to change t for the given reason, unless --force names its topic.
func (g *Guard) UnlessForced(t logdir.Target, reason string) error {
	if g.Forces(t) {
		return nil
	}
	return g.Refuse(t.Home.App, reason, "--force "+t.Topic+", if you are sure")
}

// CheckRaft refuses to remove records from a log of a raft store, unless --force names it.
func (g *Guard) CheckRaft(a *app.App, t logdir.Target, advice string) error {
	if !layout.IsRaftLog(t.Name()) || g.Forces(t) {
		return nil
	}
	return g.Refuse(a, t.Name()+" belongs to a raft node, which must not forget entries or votes", advice+"; or --force "+t.Topic)
}

// CheckInternal refuses changes to Kafka's internal topics.
func (g *Guard) CheckInternal(t logdir.Target) error {
	if !t.Internal() {
		return nil
	}
	holds := map[string]string{
		brokermeta.MetadataTopic:     "the metadata of the cluster, without which the broker does not start",
		brokermeta.OffsetsTopic:      "all groups and their offsets",
		brokermeta.TransactionsTopic: "the state of all transactions",
		brokermeta.ShareTopic:        "the state of share groups",
		brokermeta.RemoteLogTopic:    "the list of segments in remote storage",
	}
	return g.UnlessForced(t, fmt.Sprintf("%s is an internal topic: it holds %s", t.Topic, holds[t.Topic]))
}

// CheckCompacted refuses to compact a topic whose cleanup policy does not include compact.
func (g *Guard) CheckCompacted(t logdir.Target) error {
	const loses = "compaction would leave only the last record of each key"
	switch s := t.Settings(); {
	case t.Home == nil:
	case t.Topic == brokermeta.MetadataTopic:
		return g.CheckInternal(t)
	case s.CleanupPolicy.Compacts():
	case s.ByProgram && !t.Home.BelongsToBroker():
		return g.UnlessForced(t, fmt.Sprintf("the program that owns %s does not compact it: %s", t.Topic, loses))
	case s.PolicyKnown:
		return g.UnlessForced(t, fmt.Sprintf("%s is not a compacted topic: %s", t.Topic, loses))
	case t.Home.BelongsToBroker():
		return g.UnlessForced(t, fmt.Sprintf("the broker has never compacted %s, and no metadata marks it as compacted: %s", t.Topic, loses))
	}
	return nil
}

// NodesText formats node IDs as "node 1" or "nodes 1, 2".
func NodesText(nodes []int32) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ", ")
	if len(nodes) == 1 {
		return "node " + list
	}
	return "nodes " + list
}

// CheckReplicas refuses to append to one of several replicas.
func (g *Guard) CheckReplicas(t logdir.Target) error {
	if t.Home == nil {
		return nil
	}
	a := t.Home.App
	_, err := t.Home.Cluster()
	switch others := t.OtherReplicas(); {
	case errors.Is(err, brokermeta.ErrNone) && a.Broker.MetadataDir != "":
		return app.UsageErrorf("--metadata-dir %s: %v", a.Broker.MetadataDir, err)
	case err != nil && !g.replicasStopped && brokermeta.HadBroker(a.FS, t.Home.Path):
		a.WarnOnce("cannot determine whether there are other replicas: %v; see --metadata-dir", err)
	case len(others) > 0 && g.replicasStopped:
		a.WarnOnce("copy %s to %s before you start any broker", t.Path, NodesText(others))
	case len(others) > 0:
		return g.Refuse(a,
			fmt.Sprintf("%s has other replicas, on %s: a change to this replica alone would be truncated or make the replicas diverge", t.Name(), NodesText(others)),
			"make the change through the running cluster; or stop all replicas, add --all-replicas-stopped, and copy "+t.Name()+" to the others")
	}
	return nil
}

// checkUser refuses to run as a user who would create files that the broker cannot write. Root is
// allowed, because it can chown new files to the directory's owner.
func (g *Guard) checkUser(t logdir.Target) error {
	if t.Home == nil || !t.Home.BelongsToBroker() {
		return nil
	}
	info, err := t.Home.App.FS.Stat(t.Path)
	if err != nil {
		return nil // the command's own open reports the error
	}
	owner, _, ok := vfs.Owner(info)
	if me := os.Geteuid(); !ok || me == 0 || owner == 0 || me == owner {
		return nil
	}
	return g.Refuse(t.Home.App, fmt.Sprintf("%s belongs to user %d, who could not write to the files that you would create", t.Path, owner),
		fmt.Sprintf("sudo -u '#%d' logtool ..., or run it as root", owner))
}

// CheckEnd refuses a broker's log that ends below its recovery point. Opening it for writing would
// reuse offsets and erase the evidence of the loss.
func (g *Guard) CheckEnd(t logdir.Target) error {
	if t.Home == nil || !t.Home.BelongsToBroker() || t.Home.Has(filepath.Join(t.Name(), layout.UntouchedName)) || ondisk.HeldByWriter(t.Home.App.FS, t.Path) {
		return nil
	}
	log, err := logdir.OpenTarget(t.Home.App, t)
	if err != nil {
		return nil // the command's own open reports the error
	}
	defer log.Close()
	if want, _ := t.Home.Checkpointed(layout.RecoveryPointName, t.Dir); log.Offsets().End < want {
		return app.Hint(app.Damagef("%s ends at offset %d, but the broker had flushed it up to %d", t.Path, log.Offsets().End, want),
			"logtool repair "+typed.ShellWord(t.Path))
	}
	return nil
}

// Allow runs the given checks and checkUser on all logs, before any log is changed.
func (g *Guard) Allow(logs []logdir.Target, more ...func(logdir.Target) error) error {
	for _, check := range append(more, g.checkUser) {
		for _, t := range logs {
			if err := check(t); err != nil {
				return err
			}
		}
	}
	return nil
}

// ServerOf is like Target.Server, but returns nil in a dry run, which only reads the files.
func (g *Guard) ServerOf(t logdir.Target) (*control.Client, error) {
	if g.DryRun {
		return nil, nil
	}
	return t.Server()
}

// CheckRecovery refuses a change that would keep the broker from starting. A change to one log removes the
// clean shutdown marker of its whole directory, so every partition counts. Commands that open the whole
// directory need no such check, because they write the marker again.
func (g *Guard) CheckRecovery(t logdir.Target) error {
	if t.Home == nil || !t.Home.Has(layout.CleanShutdownName) || len(t.Home.Overflows()) == 0 {
		return nil
	}
	first := t.Home.Overflows()[0]
	return g.Refuse(t.Home.App, fmt.Sprintf("the broker would not start afterwards: it would have to recover %s of %s, and %s",
		first.Segment, first.Partition, first.Cause), first.Fix)
}

// CheckSettings refuses a change that depends on the topic's settings, if those cannot be read.
func (g *Guard) CheckSettings(t logdir.Target) error {
	if t.Home == nil {
		return nil
	}
	return t.Home.SettingsErr()
}
