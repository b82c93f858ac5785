package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// change is one run of create, alter or delete.
type change struct {
	safety.Guard
	app                  *app.App
	where, name          string
	partitions, replicas int64 // 0 unless given
	set, unset           []string
}

func (c *change) addFlags(cmd *cobra.Command, run func(context.Context) error) *cobra.Command {
	c.AddForceFlag(cmd)
	cmd.Args, cmd.Annotations = dirAndTopic, app.ExitStatus(writeStatus)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		c.where, c.name, err = locate(c.app, args)
		if err != nil {
			return err
		}
		if c.partitions > math.MaxInt32 || c.replicas > math.MaxInt16 {
			return app.UsageErrorf("too many partitions or replicas")
		}
		return brokerclient.ExplainMissing(run(cmd.Context()), c.where)
	}
	return cmd
}

func (c *change) addSettingsFlags(cmd *cobra.Command, partitions string) {
	app.AddCountFlag(cmd, &c.partitions, "partitions", "", partitions)
	cmd.Flag("partitions").DefValue = ""
	cmd.Flags().StringArrayVar(&c.set, "set", nil, "a topic setting as `KEY=VALUE`; may be repeated")
	app.CompleteFlag(cmd, "set", "retention.ms=", "retention.bytes=", "cleanup.policy=compact", "segment.bytes=", "max.message.bytes=", "remote.storage.enable=true")
}

// settings parses --set.
func (c *change) settings() (map[string]string, error) {
	settings := map[string]string{}
	for _, setting := range c.set {
		key, value, ok := strings.Cut(setting, "=")
		if key = strings.TrimSpace(key); !ok || key == "" {
			return nil, app.UsageErrorf("--set %q, want KEY=VALUE", setting)
		}
		if _, twice := settings[key]; twice || slices.Contains(c.unset, key) {
			return nil, app.UsageErrorf("%s is given twice", key)
		}
		settings[key] = strings.TrimSpace(value)
	}
	return settings, nil
}

// apply calls do with a connection to the broker, or to a server in this process that holds the directory.
func (c *change) apply(create bool, do func(*kafka.Client) error) error {
	if !kafka.IsURL(c.where) {
		return c.inDirectory(create, do)
	}
	client, err := brokerclient.ConnectWhole(c.app, c.where)
	if err != nil {
		return err
	}
	return do(client)
}

func newCreateCommand(a *app.App) *cobra.Command {
	c := &change{app: a}
	var ifMissing bool
	cmd := &cobra.Command{
		Use:   "create DIR TOPIC",
		Short: "create a topic",
		Long:  "Create a topic. A log directory is created too, if it is missing.",
		Example: "  logtool topics create kafka://localhost:9092/users --set cleanup.policy=compact\n" +
			"  logtool topics create data orders --partitions 3",
	}
	c.addSettingsFlags(cmd, "number of partitions (default: the broker's num.partitions)")
	app.AddCountFlag(cmd, &c.replicas, "replicas", "", "replication factor (default: the broker's)")
	cmd.Flag("replicas").DefValue = ""
	cmd.Flags().BoolVar(&ifMissing, "if-not-exists", false, "succeed, and change nothing, if the topic exists")
	return c.addFlags(cmd, func(ctx context.Context) error { return c.create(ctx, ifMissing) })
}

func (c *change) create(ctx context.Context, ifMissing bool) error {
	settings, err := c.settings()
	if err != nil {
		return err
	}
	orDefault := func(n int64) int64 {
		if n == 0 {
			return -1
		}
		return n
	}
	var created kafka.Topic
	err = c.apply(true, func(client *kafka.Client) (err error) {
		created, err = client.CreateTopic(ctx, c.name, int32(orDefault(c.partitions)), int16(orDefault(c.replicas)), settings)
		if err == nil {
			c.warnOfUnknownGroups(ctx, client, settings)
		}
		return err
	})
	out, t := c.app.Out, topicOf(created, []kafka.Setting{})
	switch {
	case kafka.IsExisting(err) && ifMissing:
		c.app.Verbosef("topic %s exists", c.name)
		return nil
	case kafka.IsExisting(err):
		return app.Hint(fmt.Errorf("topic %q exists", c.name), "logtool topics alter, or --if-not-exists")
	case err != nil:
		return err
	case out.JSON():
		for key, value := range settings {
			t.settings = append(t.settings, kafka.Setting{Name: key, Value: value, Own: true})
		}
		return out.Emit(t.object(out, "created_topic"))
	case t.partitions == 0: // the metadata does not show it yet
		return out.Linef("created topic %s", c.name)
	}
	return out.Linef("created topic %s with %s", c.name, app.Plural(int64(t.partitions), "partition", "partitions"))
}

func newAlterCommand(a *app.App) *cobra.Command {
	c := &change{app: a}
	cmd := &cobra.Command{
		Use:   "alter DIR TOPIC",
		Short: "change a topic's settings, or add partitions",
		Long: `Change the given settings of a topic, and keep its others. A lower retention deletes records
at the broker's next check. If the change would delete records by a limit or a policy that no
--set names, such as the default retention.ms, it needs --force TOPIC.

Partitions can only be added, which sends most keys to another partition. A compacted topic
then keeps their old values, so it needs --force TOPIC too.`,
		Example: "  logtool topics alter kafka://localhost:9092/orders --set retention.ms=86400000\n" +
			"  logtool topics alter data orders --unset retention.ms --partitions 6",
	}
	c.addSettingsFlags(cmd, "raise the number of partitions to N")
	cmd.Flags().StringArrayVar(&c.unset, "unset", nil, "give the setting `KEY` its default again; may be repeated")
	app.CompleteFlag(cmd, "unset")
	cmd.MarkFlagsOneRequired("set", "unset", "partitions")
	return c.addFlags(cmd, c.alter)
}

func (c *change) alter(ctx context.Context) error {
	settings, err := c.settings()
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(c.unset, func(key string) bool { return key == "" || strings.Contains(key, "=") }); i >= 0 {
		return app.UsageErrorf("--unset %q, want KEY", c.unset[i])
	}
	var t topic
	err = c.apply(false, func(client *kafka.Client) error {
		found, err := client.Topic(ctx, c.name)
		if err != nil {
			return err
		}
		has := int64(len(found.Partitions))
		if 0 < c.partitions && c.partitions < has {
			return fmt.Errorf("topic %q has %d partitions, and none can be removed", c.name, has)
		}
		if c.partitions > has {
			if err := c.checkUncompacted(ctx, client, settings); err != nil {
				return err
			}
		}
		if err := c.checkUnnamedLimits(ctx, client, found, settings); err != nil {
			return err
		}
		c.warnOfUnknown(ctx, client)
		if len(settings)+len(c.unset) > 0 {
			if err := client.AlterTopic(ctx, c.name, settings, app.Unique(c.unset)); err != nil {
				return err
			}
			c.warnOfUnknownGroups(ctx, client, settings)
		}
		if c.partitions > has {
			if err = c.addPartitions(ctx, client); err != nil && len(settings)+len(c.unset) > 0 {
				return fmt.Errorf("the settings are changed, but no partition was added: %w", err)
			} else if err != nil {
				return err
			}
		}
		now, _ := client.Settings(ctx, c.name) // the change is made even if the user may not see them
		t = topicOf(found, now[c.name])
		t.partitions = int(max(has, c.partitions))
		return nil
	})
	switch out := c.app.Out; {
	case err != nil:
		return err
	case out.JSON():
		return out.Emit(t.object(out, "altered_topic"))
	default:
		return out.Linef("%s", strings.TrimSuffix(fmt.Sprintf("altered topic %s: %s, %s", c.name, app.Plural(int64(t.partitions), "partition", "partitions"), settingsText(t.values(true))), ", "))
	}
}

const policyKey = "cleanup.policy"

// checkUncompacted refuses to add partitions to a topic that is compacted, or will be with the new settings.
func (c *change) checkUncompacted(ctx context.Context, client *kafka.Client, settings map[string]string) error {
	if c.Forces(logdir.Target{Dir: layout.Dir{Topic: c.name}}) {
		return nil
	}
	try := "--force " + c.name + ", if you are sure"
	policy, given := settings[policyKey]
	if !given {
		all, err := client.Settings(ctx, c.name)
		i := slices.IndexFunc(all[c.name], func(s kafka.Setting) bool { return s.Name == policyKey })
		if i < 0 {
			return c.Refuse(c.app, fmt.Sprintf("cannot tell whether %s is compacted: %v", c.name, cmp.Or(err, errors.New("the broker does not show its "+policyKey))), try)
		}
		policy = all[c.name][i].Value
	}
	if !strings.Contains(strings.ToLower(policy), "compact") {
		return nil
	}
	return c.Refuse(c.app, c.name+" is compacted: with more partitions most keys move to another one, and their old values can then be neither replaced nor deleted", try)
}

func (c *change) addPartitions(ctx context.Context, client *kafka.Client) error {
	if slices.Contains(c.unset, policyKey) { // only now does the topic show the default
		if err := c.checkUncompacted(ctx, client, nil); err != nil {
			return err
		}
	}
	return client.AddPartitions(ctx, c.name, int32(c.partitions))
}

// warnOfUnknown warns of a misspelled --unset, which a broker accepts.
func (c *change) warnOfUnknown(ctx context.Context, client *kafka.Client) {
	if len(c.unset) == 0 {
		return
	}
	all, err := client.Settings(ctx, c.name)
	for _, key := range c.unset {
		if err == nil && !slices.ContainsFunc(all[c.name], func(s kafka.Setting) bool { return s.Name == key && s.Own }) {
			c.app.Warnf("%s is not set for topic %s", key, c.name)
		}
	}
}

// warnOfUnknownGroups warns of each name in properties.RetentionGroups that no group has. Such a name is valid, because
// the group may start later, but a mistyped one keeps retention from deleting anything.
func (c *change) warnOfUnknownGroups(ctx context.Context, client *kafka.Client, settings map[string]string) {
	names := app.Unique(properties.Items(settings[properties.RetentionGroups]))
	if len(names) == 0 {
		return
	}
	committing, shares, err := client.Groups().Names(ctx)
	for _, name := range names {
		switch {
		case slices.Contains(committing, name), slices.Contains(shares, name):
		case properties.LooksLikePattern(name):
			c.app.Warnf("%q is taken as the name of a group, not as a pattern; a group that does not exist holds every record", name)
		case properties.LooksLikeList(name):
			c.app.Warnf("%q is taken as one name, because only commas separate groups; a group that does not exist holds every record", name)
		case err != nil:
			c.app.Warnf("cannot check that the group %q exists: %v", name, err)
		default:
			c.app.Warnf("%q is no known group; until a group of that name commits, it holds every record of the topic", name)
		}
	}
}

func newDeleteCommand(a *app.App) *cobra.Command {
	c := &change{app: a}
	cmd := &cobra.Command{
		Use:     "delete DIR TOPIC",
		Short:   "delete a topic with all its records",
		Long:    "Delete a topic with its records, its settings and the offsets that groups have committed\nfor it. On a terminal it asks for confirmation. In a script, pass --yes.",
		Example: "  logtool topics delete kafka://localhost:9092/orders --yes",
	}
	c.AddConfirmFlags(cmd, safety.YesAsks)
	return c.addFlags(cmd, c.delete)
}

func (c *change) delete(ctx context.Context) error {
	if !c.DryRun && !c.Yes && !c.app.StdinTerminal {
		return app.UsageErrorf("stdin is not a terminal: pass --yes to delete, or --dry-run to preview")
	}
	if brokermeta.IsInternal(c.name) { // Kafka would delete it, and with it all groups or transactions
		return fmt.Errorf("refused: %s is an internal topic", c.name)
	}
	found, err := find(ctx, c.app, c.where, c.name)
	if errors.As(err, new(*kafka.MissingError)) {
		return c.deleteUnlisted(ctx, err)
	}
	if err != nil {
		return err
	}
	partitions := app.Plural(int64(found[0].partitions), "partition", "partitions")
	return c.deleteTopic(ctx, found[0], fmt.Sprintf("topic %s with %s", c.name, partitions))
}

// deleteUnlisted deletes a topic whose partitions are all missing. It returns notFound if there is no such topic,
// which a server tells only in its answer to the deletion.
func (c *change) deleteUnlisted(ctx context.Context, notFound error) error {
	served := kafka.IsURL(c.where)
	if served && (c.DryRun || !c.Yes) || !served && !c.isIn(logdir.At(c.app, c.where)) {
		return notFound
	}
	err := c.deleteTopic(ctx, topic{name: c.name}, "topic "+c.name+" with its missing partitions")
	if kafka.IsDenied(err) || errors.Is(err, kerr.TopicDeletionDisabled) {
		return notFound
	}
	return err
}

func (c *change) deleteTopic(ctx context.Context, t topic, what string) (err error) {
	verb := "would delete"
	if !c.DryRun && !c.Yes {
		err = c.confirmDeletion(ctx, what)
	}
	kept := c.linkTargets()
	switch {
	case err != nil:
	case !c.DryRun:
		verb = "deleted"
		err = c.apply(false, func(client *kafka.Client) error { return client.DeleteTopic(ctx, kafka.Topic{Name: c.name, ID: t.id}) })
	case !kafka.IsURL(c.where):
		err = c.check(false)
	}
	if out := c.app.Out; err != nil {
		return err
	} else if out.JSON() {
		obj := t.object(out, "deleted_topic").Bool("dry_run", c.DryRun)
		if len(kept) > 0 {
			obj.Value("kept", kept)
		}
		return out.Emit(obj)
	}
	if len(kept) > 0 {
		what += ", but not the targets of its symbolic links; records stay in " + app.Visible(strings.Join(kept, ", "))
	}
	return c.app.Out.Linef("%s %s", verb, what)
}

// confirmDeletion asks the user. The answer may take long, so it then checks that the name has not passed to another topic.
func (c *change) confirmDeletion(ctx context.Context, what string) error {
	before := c.currentID(ctx)
	if err := c.app.Confirm(ctx, "delete "+what+" and all its records?", "nothing was deleted"); err != nil {
		return err
	}
	if c.currentID(ctx) != before {
		return fmt.Errorf("nothing was deleted: topic %s was deleted or created again meanwhile", c.name)
	}
	return nil
}

// currentID returns a text that changes when the topic is created again.
func (c *change) currentID(ctx context.Context) string {
	if !kafka.IsURL(c.where) {
		return logdir.TargetAt(c.app, filepath.Join(c.where, c.name+"-0")).Incarnation(c.app)
	}
	found, err := findOnBroker(ctx, c.app, c.where, c.name)
	if err != nil {
		return ""
	}
	return found[0].id.String()
}

// linkTargets returns the paths that keep records after the topic is deleted. It cannot see those of a broker.
func (c *change) linkTargets() (paths []string) {
	dir := c.app.Shown(c.where) // the directory, if its server does the work
	if kafka.IsURL(dir) {
		return nil
	}
	if home := logdir.At(c.app, dir); home != nil {
		for _, p := range home.PartitionsOf(c.name) {
			paths = append(paths, logfiles.LinkTargets(c.app.FS, home.PartitionPath(p))...)
		}
	}
	return paths
}
