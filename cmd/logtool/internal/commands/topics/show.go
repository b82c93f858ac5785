package topics

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// topic is what a broker or a directory tells of a topic.
type topic struct {
	name                 string
	id                   checkpoint.UUID
	partitions, replicas int
	settings             []kafka.Setting    // nil if the user may not see them
	placement            []*kafka.Partition // only of a broker
	recorded             bool               // the inherited settings are those that the directory's server or program has last used
}

// find returns the topics at a URL or a path: the named one, or all if name is empty.
func find(ctx context.Context, a *app.App, where, name string) (all []topic, err error) {
	if kafka.IsURL(where) {
		all, err = findOnBroker(ctx, a, where, name)
	} else {
		all, err = findInDirectory(a, where, name)
	}
	return all, brokerclient.ExplainMissing(err, where)
}

func findOnBroker(ctx context.Context, a *app.App, url, name string) (all []topic, err error) {
	c, err := brokerclient.ConnectWhole(a, url)
	if err != nil {
		return nil, err
	}
	found := make([]kafka.Topic, 1)
	if name == "" {
		found, err = c.Topics(ctx)
	} else {
		found[0], err = c.Topic(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, t := range found {
		names = append(names, t.Name)
	}
	settings, err := c.Settings(ctx, names...)
	if settings == nil {
		return nil, err
	} else if err != nil {
		a.Warnf("settings are omitted: %v", err)
	}
	for _, t := range found {
		all = append(all, topicOf(t, settings[t.Name]))
	}
	return all, nil
}

func topicOf(t kafka.Topic, settings []kafka.Setting) topic {
	shown := topic{name: t.Name, id: t.ID, partitions: len(t.Partitions), settings: settings, placement: t.Partitions}
	for _, p := range t.Partitions {
		shown.replicas = max(shown.replicas, len(p.Replicas))
	}
	return shown
}

// findInDirectory takes no lock, so a broker may be running.
func findInDirectory(a *app.App, path, name string) (all []topic, err error) {
	s, err := selection.List(a, path)
	if err != nil {
		return nil, err
	}
	if len(s.Dirs) == 0 {
		if entries, err := a.FS.ReadDir(path); err != nil || len(entries) > 0 {
			return nil, notALogDirectory(path)
		}
	}
	missing := map[*logdir.Dir][]layout.Dir{}
	for _, d := range s.Dirs {
		missing[d] = d.Missing()
	}
	for topicName, logs := range s.ByTopic {
		last := logs[len(logs)-1]
		if name != "" && topicName != name || last.Home == nil {
			continue
		}
		if err := last.Home.Open(); err != nil {
			return nil, err
		}
		dir := last.Home.Logs
		t := topic{name: topicName, id: dir.Incarnation(topicName, last.Partition).TopicID, partitions: int(last.Partition) + 1, replicas: len(last.OtherReplicas()) + 1}
		if cluster, _ := last.Home.Cluster(); cluster.Topic(topicName) != nil { // some partitions may be on other brokers
			t.partitions = max(t.partitions, len(cluster.Topic(topicName).Partitions))
		}
		for _, p := range missing[last.Home] {
			if p.Topic == topicName {
				t.partitions = max(t.partitions, int(p.Partition)+1)
			}
		}
		settings, own := dir.TopicProperties(topicName), dir.TopicSettings(topicName)
		if used := last.Settings(); used.Recorded { // a program can have options for a single topic
			t.recorded = true
			maps.Copy(settings, properties.FormatTopic(&used.Options))
		}
		for _, key := range slices.Sorted(maps.Keys(settings)) {
			value, isOwn := own[key]
			t.settings = append(t.settings, kafka.Setting{Name: key, Value: cmp.Or(value, settings[key]), Own: isOwn})
		}
		all = append(all, t)
	}
	if name != "" && all == nil {
		return nil, &kafka.MissingError{Topic: name, Partition: -1}
	}
	return all, nil
}

func notALogDirectory(path string) error {
	return app.Hint(fmt.Errorf("%s is not a log directory", path), "pass the directory that has a subdirectory for each partition, or kafka://HOST:PORT")
}

// values returns the topic's own settings, or the inherited ones.
func (t *topic) values(own bool) map[string]string {
	if t.settings == nil {
		return nil
	}
	values := map[string]string{}
	for _, s := range t.settings {
		if s.Own == own {
			values[s.Name] = s.Value
		}
	}
	return values
}

// object begins the JSON object that all subcommands share.
func (t *topic) object(out *app.Output, kind string) *app.Object {
	obj := out.Object(kind).Text("topic", t.name)
	if t.id.IsZero() {
		obj.Null("topic_id")
	} else {
		obj.String("topic_id", t.id.String())
	}
	return obj.Int("partitions", int64(t.partitions)).Int("replicas", int64(t.replicas)).Bool("internal", brokermeta.IsInternal(t.name)).Value("settings", t.values(true))
}

func settingsText(values map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, key+"="+values[key])
	}
	return strings.Join(pairs, " ")
}

func newListCommand(a *app.App) *cobra.Command {
	var internal bool
	cmd := &cobra.Command{
		Use:         "list DIR",
		Short:       "list topics with their own settings",
		Long:        "List the topics with the settings that are set for each. logtool ls shows their offsets\nand sizes.",
		Example:     "  logtool topics list kafka://localhost:9092\n  logtool topics list data -o json | jq -r .topic",
		Args:        app.OneArg("DIR"),
		Annotations: app.ExitStatus("0 done, 1 could not read, 2 usage."),
		RunE: func(cmd *cobra.Command, args []string) error {
			logdir.CoverTopics(a, args[0])
			all, err := find(cmd.Context(), a, args[0], "")
			if err != nil {
				return err
			}
			out := a.Out
			table := out.Table(app.Left("TOPIC"), app.Right("PARTITIONS"), app.Right("REPLICAS"), app.Left("SETTINGS"))
			for _, t := range all {
				switch {
				case brokermeta.IsInternal(t.name) && !internal:
				case out.JSON():
					err = out.Emit(t.object(out, "topic"))
				default:
					err = table.Row(t.name, t.partitions, t.replicas, settingsText(t.values(true)))
				}
			}
			return app.EndTable(out, table, len(all), err)
		},
	}
	cmd.Flags().BoolVar(&internal, "all", false, "also list internal topics")
	return cmd
}

func newDescribeCommand(a *app.App) *cobra.Command {
	var inherited bool
	cmd := &cobra.Command{
		Use:   "describe DIR TOPIC",
		Short: "show a topic's id, settings and replicas",
		Long: `Show a topic's id and settings. For a broker, also show the leader and the replicas of each
partition. A directory of logtool serve or of a program records the settings that were last
used, so its retention is shown even if the topic inherits that. For a Kafka broker's directory,
--all shows Kafka's defaults.`,
		Example:     "  logtool topics describe kafka://localhost:9092/orders --all\n  logtool topics describe data orders",
		Args:        dirAndTopic,
		Annotations: app.ExitStatus(readStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			where, name, err := locate(a, args)
			if err != nil {
				return err
			}
			logdir.CoverTopics(a, where, name)
			found, err := find(cmd.Context(), a, where, name)
			if err != nil {
				return err
			}
			return found[0].describe(a.Out, inherited)
		},
	}
	cmd.Flags().BoolVar(&inherited, "all", false, "also show the settings that the topic inherits")
	return cmd
}

// retention returns the settings that decide what is deleted, own or inherited, if the directory records them.
func (t *topic) retention() map[string]string {
	values := map[string]string{}
	for _, s := range t.settings {
		if t.recorded && slices.Contains([]string{"cleanup.policy", "retention.ms", "retention.bytes"}, s.Name) {
			values[s.Name] = s.Value
		}
	}
	return values
}

func (t *topic) describe(out *app.Output, inherited bool) error {
	if out.JSON() {
		obj := t.object(out, "topic")
		if inherited {
			obj.Value("inherited", t.values(false))
		}
		if retention := t.retention(); len(retention) > 0 {
			obj.Value("retention", retention)
		}
		return out.Emit(obj.Array("placement", func() {
			for _, p := range t.placement {
				obj.Element(func() {
					obj.Int("partition", int64(p.Number))
					app.OptionalInt(obj, "leader", int64(p.Leader))
					obj.Value("replicas", p.Replicas).Value("in_sync", p.InSync)
				})
			}
		}))
	}
	table := out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("topic", t.name)
	if !t.id.IsZero() {
		table.Row("id", t.id.String())
	}
	table.Row("partitions", t.partitions)
	table.Row("replicas", t.replicas)
	retention := t.retention()
	for _, s := range t.settings {
		if s.Own {
			table.Row(s.Name, s.Value)
		} else if inherited || retention[s.Name] != "" {
			table.Row(s.Name, app.Styled(app.Dim, strings.TrimSpace(s.Value+" (inherited)")))
		}
	}
	if err := table.Flush(); err != nil || t.placement == nil {
		return err
	}
	out.Linef("")
	nodes := func(ids []int32) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",") }
	table = out.Table(app.Right("PARTITION"), app.Right("LEADER"), app.Left("REPLICAS"), app.Left("IN SYNC"))
	for _, p := range t.placement {
		table.Row(p.Number, app.OrDash(int64(p.Leader)), nodes(p.Replicas), nodes(p.InSync))
	}
	return table.Flush()
}
