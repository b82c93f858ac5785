package handover

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/server"
)

// The topic settings that decide which records are deleted.
const policy, retentionTime, retentionBytes = "cleanup.policy", "retention.ms", "retention.bytes"

// plan is what Kafka gets.
type plan struct {
	network    *network
	clusterID  string
	cluster    brokermeta.NewCluster // without leader epochs, until the logs are open
	properties map[string]string     // server.properties
}

func (h *handover) plan(dir *seglog.Dir, network *network) (*plan, error) {
	// A Dir that only reads tolerates a damaged file.
	file, err := topicfile.Read(h.app.FS, h.path, nil)
	if err != nil {
		return nil, app.Damagef("%v", err)
	}
	p, stored := &plan{network: network}, dir.Hooks().BrokerSettings()
	p.cluster = brokermeta.NewCluster{
		Controller: network.controller,
		// These are the levels that the server reports. 25 is 4.0-IV3.
		Features: map[string]int16{"metadata.version": 25, "group.version": 1, "transaction.version": 2},
		Defaults: h.forKafka("the cluster's defaults", properties.OfRunningBrokers(), stored.Cluster),
		Node:     h.forKafka("the broker's settings", properties.OfRunningBrokers(), stored.Node),
		Groups:   map[string]map[string]string{},
	}
	for _, name := range []string{"group.version", "transaction.version"} {
		if level, set := h.served.Features[name]; set {
			p.cluster.Features[name] = min(level, p.cluster.Features[name])
		}
	}
	for _, group := range slices.Sorted(maps.Keys(h.served.Groups)) {
		p.cluster.Groups[group] = h.forKafka("group "+group, properties.OfGroups(), h.served.Groups[group])
	}
	h.planShareVersion(dir, p)
	if err := cmp.Or(h.planIdentity(p), h.planTopics(dir, p, file.Remembered), h.planUsers(p)); err != nil {
		return nil, err
	}
	h.planProperties(dir, p)
	return p, nil
}

func hasShareGroups(dir *seglog.Dir) bool {
	return slices.Contains(dir.Topics(), brokermeta.ShareTopic)
}

// planShareVersion sets the lowest level that the share groups need. Kafka does not start with a level that
// it does not know, so a directory without share groups gets none.
func (h *handover) planShareVersion(dir *seglog.Dir, p *plan) {
	if !hasShareGroups(dir) {
		return
	}
	level := int16(1)
	for _, settings := range p.cluster.Groups {
		if settings[properties.DeadLetterTopic] != "" {
			level = 2
		}
	}
	if lowered, set := h.served.Features["share.version"]; set {
		level = min(level, lowered)
	}
	if level > 0 {
		p.cluster.Features["share.version"] = level
		h.app.WarnOnce("%s", [...]string{1: "the directory has share groups, so it needs Kafka 4.2 or later", 2: "a share group has a dead-letter topic, so the directory needs Kafka 4.4 or later"}[level])
	}
}

// forKafka adjusts settings, and reports each adjustment.
func (h *handover) forKafka(owner string, table *properties.Table, settings map[string]string) map[string]string {
	accepted, changes := table.ForKafka(settings)
	for _, change := range changes {
		h.app.WarnOnce("%s: %s", owner, change)
	}
	return accepted
}

// newID returns a random id. Like Kafka's, its text never begins with a dash.
func newID() (id checkpoint.UUID) {
	rand.Read(id[:])
	id[0] &= 0x7f
	return id
}

// planIdentity keeps the ids that clients were told.
func (h *handover) planIdentity(p *plan) error {
	given := h.config.Server
	p.clusterID, p.cluster.NodeID = cmp.Or(h.served.ClusterID, given.ClusterID, newID().String()), cmp.Or(given.NodeID, 1)
	if given.NodeID == server.Zero {
		p.cluster.NodeID = 0
	}
	found, err := h.home.Identity()
	if err == nil {
		if given.NodeID != 0 && found.NodeID != p.cluster.NodeID {
			h.app.WarnOnce("node.id has no effect, because %s has the id %d", h.file(layout.MetaPropertiesName), found.NodeID)
		}
		p.clusterID, p.cluster.NodeID = found.ClusterID, found.NodeID
	}
	p.cluster.DirectoryID = cmp.Or(found.DirectoryID, newID())
	if given.ClusterID != "" && given.ClusterID != p.clusterID {
		return app.UsageErrorf("cluster.id is %q, but %s belongs to the cluster %q", given.ClusterID, h.path, p.clusterID)
	}
	if layout.CheckTopic(p.clusterID) != nil {
		return h.Refuse(h.app, fmt.Sprintf("the cluster id %q has other characters than letters, digits, dots, dashes and underscores", p.clusterID),
			"change cluster_id in "+h.file(layout.ServerStateName)+`, and set its "crc32c" to ""`)
	}
	return nil
}

func (h *handover) planTopics(dir *seglog.Dir, p *plan, remembered topicfile.Remembered) error {
	numbers := map[string][]int32{}
	for _, partition := range dir.Partitions() {
		numbers[partition.Topic] = append(numbers[partition.Topic], partition.Partition)
	}
	earlier, _ := h.home.Cluster()
	taken := map[checkpoint.UUID]string{{15: 1}: brokermeta.MetadataTopic}
	for _, name := range dir.Topics() {
		count, err := h.countPartitions(name, numbers[name])
		if err != nil {
			return err
		}
		t, byProgram := &brokermeta.Topic{Name: name, Partitions: map[int32]*brokermeta.Partition{}}, false
		for n := range count {
			t.Partitions[n] = &brokermeta.Partition{}
		}
		for _, n := range numbers[name] {
			id := checkpoint.UUID(dir.Incarnation(name, n).TopicID)
			t.ID, byProgram = cmp.Or(t.ID, id), byProgram || id.IsZero()
			if !id.IsZero() && id != t.ID {
				h.app.WarnOnce("topic %s: partition %d has another topic id than the first partition, and gets that one's", name, n)
			}
		}
		if (t.ID.IsZero() || taken[t.ID] != "") && hasShareGroups(dir) { // their states name the topic by the id that clients were told
			t.ID = checkpoint.TopicIDFor(name)
		}
		if other := taken[t.ID]; other != "" {
			h.app.WarnOnce("topic %s gets a new id, because %s has the same", name, other)
			t.ID = newID()
		}
		if t.ID.IsZero() {
			t.ID = newID()
		}
		// Where seglog takes the directory for a broker's, it does not apply the defaults that a server records.
		t.Settings = h.topicSettings(dir, name, !byProgram && earlier == nil && !h.home.Has(layout.MetaPropertiesName), remembered)
		taken[t.ID], p.cluster.Topics = name, append(p.cluster.Topics, t)
	}
	return nil
}

// countPartitions returns how many partitions Kafka gives a topic. `numbers` are the sorted ones that exist.
func (h *handover) countPartitions(topic string, numbers []int32) (int32, error) {
	last := numbers[len(numbers)-1]
	switch {
	case topic == brokermeta.MetadataTopic:
		return 0, h.Refuse(h.app, "Kafka reserves the name of the topic "+topic, "rename its directories")
	case last >= properties.MaxPartitions && int(last) >= len(numbers):
		return 0, h.Refuse(h.app, fmt.Sprintf("%s-%d would need %d empty partitions below it", topic, last, int(last)-len(numbers)+1), "renumber the directories from 0")
	case topic == brokermeta.OffsetsTopic && last+1 < h.served.OffsetsPartitions:
		return 0, h.Refuse(h.app, fmt.Sprintf("%s-%d is missing, so Kafka would look for groups in the wrong partitions", topic, h.served.OffsetsPartitions-1),
			"restore that directory, or create it empty")
	case int(last) < len(numbers) || brokermeta.IsInternal(topic): // coordinators create their partitions on first use
		return last + 1, nil
	}
	hole := layout.Dir{Topic: topic}
	for numbers[hole.Partition] == hole.Partition {
		hole.Partition++
	}
	t := h.home.Target(hole)
	return last + 1, h.UnlessForced(t, fmt.Sprintf("%s is missing, and would be created empty: Kafka numbers partitions without gaps", t.Path))
}

// topicSettings returns a topic's own settings. They always say which records are deleted, so that no
// default of any broker can. hadDefaults says whether the defaults of the last server applied to the topic.
func (h *handover) topicSettings(dir *seglog.Dir, topic string, hadDefaults bool, remembered topicfile.Remembered) map[string]string {
	keepAll := map[string]string{policy: "delete", retentionTime: "-1", retentionBytes: "-1"}
	settings := maps.Clone(keepAll)
	inherit := func(defaults map[string]string) {
		for key := range keepAll {
			if value, ok := defaults[key]; ok {
				settings[key] = value
			}
		}
	}
	keep := func(earlier map[string]string) {
		maps.Copy(settings, topicconfig.Untiered(topicconfig.Omitted(earlier, settings, nil)))
	}
	if !brokermeta.IsInternal(topic) {
		if hadDefaults {
			inherit(h.served.Defaults.Retention())
		}
		if remembered.HasExplicit() { // a program may have set longer limits since the last server
			keep(remembered.Defaults)
		}
		stored := dir.Hooks().BrokerSettings()
		maps.Copy(stored.Cluster, stored.Node)
		defaults, _ := properties.DefaultsIn(stored.Cluster)
		inherit(defaults)
		if own, ok := remembered.Topics[topic]; ok {
			keep(own)
			if topicconfig.Compacts(own) && dir.TopicOptions(topic).CleanupPolicy.Compacts() {
				settings[policy] = own[policy]
			}
		}
	}
	maps.Copy(settings, brokermeta.InternalTopics()[topic])
	maps.Copy(settings, dir.TopicSettings(topic))
	// A Dir neither deletes nor compacts if the policy is an empty list, which older Kafkas refuse, or if it
	// cannot trust the settings.
	if settings[policy] == "" || dir.TopicOptions(topic).CleanupPolicy == seglog.CleanupNone {
		maps.Copy(settings, keepAll)
		maps.Copy(settings, brokermeta.InternalTopics()[topic])
	}
	if cleanedTo, _ := h.home.Checkpointed(layout.CleanerOffsetName, layout.Dir{Topic: topic}); cleanedTo > 0 && settings[policy] == "delete" && dir.TopicSettings(topic)[policy] == "" {
		h.app.WarnOnce("topic %s has been compacted, but the directory stores no %s for it, so Kafka will not compact it; see logtool topics alter", topic, policy)
	}
	return h.forKafka("topic "+topic, properties.OfTopics(), settings)
}
