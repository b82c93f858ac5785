package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// DefaultName is the name of a copy that was given none.
const DefaultName = "default"

// CheckName returns an error if a copy cannot have that name.
func CheckName(name string) error {
	if layout.CheckTopic(name) != nil {
		return fmt.Errorf("the name %.300q is invalid, want at most 249 letters, digits, '.', '_' and '-'", name)
	}
	return nil
}

// ToCluster returns a cluster as a target. The cluster gets each committed record exactly once. The parameter
// `name` distinguishes different copies that write to the same cluster. The parameter `merge` allows writing to
// partitions that already have records.
func ToCluster(c Cluster, name string, merge bool) Target {
	return &clusterTarget{
		Cluster: c.withThrottle(), name: cmp.Or(name, DefaultName), merge: merge, run: rand.Text(), refusedCodecs: map[record.Codec]bool{}, raises: map[string]int{},
		maxRounds: math.MaxInt, allowedIDs: maxIDs, transactionTimeout: usualTransactionTimeout,
		unconfirmed: map[offsetslog.TopicPartition]Totals{}, decisions: map[int64]decision{},
	}
}

// clusterTarget is the Target for a cluster. It holds the state that outlasts a session.
type clusterTarget struct {
	Cluster
	name  string
	merge bool
	run   string // the random id of this run; see the type `owner`
	// owned is true once this run has written its id to the state topic, as the owner of the copy.
	owned bool
	// allowedIDs is how many transactional ids the copy may use. It starts at maxIDs, and is lowered if the
	// cluster denies access to a spare id. cluster_owner.go explains spare ids.
	allowedIDs int
	// refusedCodecs are the codecs for which the cluster has refused a batch.
	refusedCodecs map[record.Codec]bool
	raises        map[string]int // see raiseLimit
	// maxRounds limits the rounds of one transaction. A failed transaction sets the limit to 1. The limit
	// doubles each time a transaction reaches it and commits. Without this limit, a record that the target
	// refuses would make each retry send and abort the same large transaction.
	maxRounds int
	// transactionTimeout starts at usualTransactionTimeout; see explainTimeout.
	transactionTimeout time.Duration
	// unconfirmed holds what this run has committed to partitions that have not shown the marker yet. It is added
	// to the totals when the partition is attached again.
	unconfirmed map[offsetslog.TopicPartition]Totals
	decisions   map[int64]decision // by producer id; see noteDecisions
}

// clusterSink is the sink for a cluster.
type clusterSink struct {
	*clusterTarget
	c        *Copier
	client   *kafka.Client
	producer *kafka.Producer
	state    destination // partition 0 of StateTopic
	// checked is the offset in the state topic at which the next checkSoleWriter starts. At first it is the
	// offset up to which takeOver has read. Later it is the offset after this session's last state record.
	checked int64
	// hasWritten is true once this session has written to the state topic.
	hasWritten bool
	// awaitingMarkers maps each blocked transactional id (see kafka.BlockedError) to the partitions that still
	// lack the commit or abort marker of that id's last transaction.
	awaitingMarkers map[string][]offsetslog.TopicPartition
	// inactiveEnds holds the end offsets of the partitions that wait in endOpenTransaction.
	inactiveEnds map[offsetslog.TopicPartition]int64
	// answered holds when a partition's leader last confirmed a commit.
	answered map[*kafka.Partition]time.Time
	// ownIDs maps producer ids to the copy's transactional ids. It is nil until idOfProducer needs it.
	ownIDs map[int64]string

	positions    map[offsetslog.TopicPartition]*position
	others       map[string]string // see stateReader
	destinations map[offsetslog.TopicPartition]destination
	// unsaved holds the records that the next transaction must write to the state topic.
	unsaved []record.Record
	packer  packer
	// budget is the number of bytes to send in one round. It adapts to the speed of the connection.
	budget int
	// prepared holds the topics that the last call of clusterSink.prepare made ready for clusterSink.attach.
	prepared map[string]targetTopic
}

// destination is a partition of the target.
type destination struct {
	*kafka.Partition
	maxBatch int
	// raisable is true if the topic has its own max.message.bytes, and that limit is at least the source's. The
	// method raiseLimit changes the limit only if this field is true.
	raisable bool
}

func (t *clusterTarget) open(ctx context.Context, c *Copier) (sink, error) {
	client, err := kafka.Connect(ctx, t.URL, t.Options)
	if err != nil {
		return nil, err
	}
	s := &clusterSink{
		clusterTarget: t, c: c, client: client, budget: minBudget,
		destinations: map[offsetslog.TopicPartition]destination{}, awaitingMarkers: map[string][]offsetslog.TopicPartition{},
		inactiveEnds: map[offsetslog.TopicPartition]int64{}, answered: map[*kafka.Partition]time.Time{},
	}
	if err := s.takeOver(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return s, nil
}

func (s *clusterSink) close() error { return s.client.Close() }

// findState sets s.state, and creates the state topic if it is missing.
func (s *clusterSink) findState(ctx context.Context) error {
	t, err := s.client.Topic(ctx, StateTopic)
	if errors.As(err, new(*kafka.MissingError)) {
		t, err = s.create(ctx, StateTopic, 1, stateSettings())
	}
	if err != nil {
		return err
	}
	settings, err := s.settings(ctx, StateTopic)
	if err != nil {
		return err
	}
	if policy := settings["cleanup.policy"].Value; policy != "compact" {
		return fmt.Errorf("the topic %s has cleanup.policy=%s, want compact: it stores how far the copy is", StateTopic, policy)
	}
	if len(t.Partitions) == 0 {
		return fmt.Errorf("%w: it does not show the topic %s yet", errStale, StateTopic)
	}
	s.state = destination{Partition: t.Partitions[0], maxBatch: settings.maxBatch()}
	return nil
}

// findTopic returns a topic of the target, and creates it if it is missing. But if the copy has a position for
// the missing topic, someone has deleted that topic. findTopic then creates the topic again if Options.Force
// names it, and returns ErrRecreated if not.
func (s *clusterSink) findTopic(ctx context.Context, t Topic, settings map[string]string) (kafka.Topic, error) {
	found, err := s.client.Topic(ctx, t.Name)
	if !errors.As(err, new(*kafka.MissingError)) {
		return found, err
	}
	if s.hasPosition(t) && !s.c.opts.Force.Match(t.Name) {
		return found, fmt.Errorf("%w: it was deleted in the target", ErrRecreated)
	}
	return s.create(ctx, t.Name, t.Partitions, settings)
}

// hasPosition reports whether the copy has a position in one of a topic's partitions.
func (s *clusterSink) hasPosition(t Topic) bool {
	for n := range t.Logs {
		if s.positions[offsetslog.TopicPartition{Topic: t.Name, Partition: n}] != nil {
			return true
		}
	}
	return false
}

// wantedSettings returns the settings that a topic should have in the target.
func (s *clusterSink) wantedSettings(ctx context.Context, topic string) (map[string]string, error) {
	wanted, err := s.c.source.Settings(ctx, topic)
	if groups := wanted[properties.RetentionGroups]; groups != "" {
		s.c.warnf("the topic %s has %s=%.200s, which is not copied: %s", topic, properties.RetentionGroups, groups, properties.NoGroupsInKafka)
	}
	wanted = portable(wanted)
	wanted["message.timestamp.type"] = "CreateTime"
	return wanted, err
}

func (s *clusterSink) attach(ctx context.Context, t Topic, parts []*partition) error {
	wanted, err := s.wantedSettings(ctx, t.Name)
	if err != nil {
		return err
	}
	known, prepared := s.prepared[t.Name]
	found, settings := known.Topic, known.settings
	if !prepared {
		if found, err = s.findTopic(ctx, t, wanted); err != nil {
			return err
		}
	}
	if t.ID == found.ID && idText(t.ID) != "" {
		return errors.New("source and target are the same topic: they have the same id")
	}
	if !prepared {
		if settings, err = s.settings(ctx, t.Name); err != nil {
			return err
		}
	}
	s.warnOfDifferences(t.Name, wanted, settings)
	if !prepared {
		if found, err = s.addMissingPartitions(ctx, t, found); err != nil {
			return err
		}
		s.prefetchMarkers(ctx, found.Partitions)
	}
	for _, p := range parts {
		d := destination{found.Partitions[p.Partition], settings.maxBatch(), settings.hasLimitOf(wanted)}
		s.destinations[p.TopicPartition] = d
		if err := s.c.fail(ctx, s.initPartition(ctx, p, d, idText(found.ID)), p); err != nil {
			return err
		}
	}
	return nil
}

// addMissingPartitions adds the partitions that the target's topic lacks, and refreshes the offsets of all
// its partitions.
func (s *clusterSink) addMissingPartitions(ctx context.Context, t Topic, found kafka.Topic) (kafka.Topic, error) {
	if err := s.refreshLed(ctx, found.Partitions); err != nil || len(found.Partitions) >= int(t.Partitions) {
		return found, err
	}
	// Partitions cannot be removed, so do not add any if another writer uses the topic. A partition that has
	// records but no position indicates such a writer.
	for _, d := range found.Partitions {
		if err := s.checkUnoccupied(d); err != nil && s.positions[offsetslog.TopicPartition{Topic: t.Name, Partition: d.Number}] == nil {
			return found, err
		}
	}
	err := s.client.AddPartitions(ctx, t.Name, t.Partitions)
	if err == nil || kafka.HasPartitions(err) { // a response was lost, or the metadata was out of date
		found, err = s.client.Topic(ctx, t.Name)
	}
	if err == nil && len(found.Partitions) < int(t.Partitions) {
		err = fmt.Errorf("%w: it does not show the new partitions of %s yet", errStale, t.Name)
	}
	if err != nil {
		return found, err
	}
	return found, s.refreshLed(ctx, found.Partitions)
}

// refreshLed refreshes the offsets of the partitions that have a leader. For the others it sets Err to
// kafka.ErrLeaderless, without waiting for a leader. The partitions must come from recent metadata.
func (s *clusterSink) refreshLed(ctx context.Context, parts []*kafka.Partition) error {
	return s.client.Refresh(ctx, slices.DeleteFunc(slices.Clone(parts), func(d *kafka.Partition) bool {
		d.Err = kafka.ErrLeaderless
		return d.Leader < 0
	}))
}

// checkUnoccupied returns ErrOccupied if a partition of the target contains records and s.merge is false.
func (s *clusterSink) checkUnoccupied(d *kafka.Partition) error {
	if o := d.Offsets(); o.End > o.Start && !s.merge {
		err := fmt.Errorf("%w, and the copy %q has not written them", ErrOccupied, s.name)
		if other := s.others[d.Topic]; other != "" {
			err = fmt.Errorf("%w; the copy %.300q has written to this topic", err, other)
		}
		return err
	}
	return d.Err
}

// initPartition activates a partition. It checks the partition's stored position, or creates the first position
// if none is stored.
//
// The first position is committed before any record is sent, because a killed run can leave aborted records in
// the target. Without a position, the next run would mistake those records for another writer's records.
func (s *clusterSink) initPartition(ctx context.Context, p *partition, d destination, targetID string) (err error) {
	pos, from := s.positions[p.TopicPartition], p.bounds.Start
	switch {
	case d.Err != nil:
		return fmt.Errorf("in the target: %w", d.Err)
	case s.awaitsMarker(d.Partition):
		return fmt.Errorf("%w: the leader is back, but the marker has not arrived", ErrUnconfirmed)
	case pos != nil && !differ(pos.TargetID, targetID):
		err = s.endOpenTransaction(ctx, d.Partition, pos.TargetEnd)
	case pos != nil || s.merge:
		err = s.endOpenTransaction(ctx, d.Partition, 0)
	}
	if err != nil {
		return err
	}
	switch end := d.Offsets().End; {
	case pos == nil:
		from, err = s.firstOffset(ctx, p, d, targetID)
	case differ(pos.TargetID, targetID):
		err = fmt.Errorf("%w: its id in the target is %s, and the copy began with %s", ErrRecreated, targetID, pos.TargetID)
	case end < pos.TargetEnd:
		err = fmt.Errorf("%w: the target ends at offset %d, but had the copied records up to %d", ErrDiverged, end, pos.TargetEnd)
	default:
		unrevised := pos.Revision == ""
		if err = s.checkOutcome(ctx, d.Partition, pos); err == nil {
			err = s.c.resumeRange(ctx, p, &pos.cursor, pos.unchecked(), true)
		}
		if err == nil {
			err = pos.check(ctx, p, pos.copied(), &s.c.it)
		}
		if err == nil {
			err = pos.checkTail(ctx, p)
		}
		if err == nil {
			pos.SourceID = cmp.Or(p.id, pos.SourceID)
			if unrevised && pos.Revision != "" {
				s.unsaved = append(s.unsaved, stateRecord(positionKey(s.name, p.TopicPartition), pos))
			}
			s.warnIfDeleted(p, pos, d)
			s.activate(p, pos, s.unconfirmed[p.TopicPartition])
			return nil
		}
	}
	switch {
	case err != nil && !s.c.forced(p, err):
		return err
	case errors.Is(err, ErrOvertaken):
		s.c.warnf("%s: %v; the copy continues after them", p, err)
		pos.passLoss(p, pos.copied())
	case err != nil:
		s.c.warnf("%s: %v; the copy begins again at offset %d", p, err, from)
		for _, full := range pos.full {
			s.unsaved = append(s.unsaved, stateRecord(pageKey(s.name, p.TopicPartition, full), nil))
		}
		fallthrough
	default:
		o := d.Offsets()
		pos = &position{Version: stateVersion, TargetID: targetID, TargetStart: o.End, TargetEnd: o.End, Foreign: -1}
		pos.cursor, err = s.c.newCursor(p, from)
		if err != nil {
			return err
		}
		if o.End > o.Start {
			pos.Foreign = o.Start
		}
	}
	s.positions[p.TopicPartition] = pos
	s.unsaved = append(s.unsaved, stateRecord(positionKey(s.name, p.TopicPartition), pos))
	s.activate(p, pos, Totals{})
	return nil
}

// activate makes a partition active, and adds the records that have just been confirmed to the totals.
func (s *clusterSink) activate(p *partition, pos *position, confirmed Totals) {
	delete(s.unconfirmed, p.TopicPartition)
	delete(s.inactiveEnds, p.TopicPartition)
	pos.aborted = nil
	s.c.count(confirmed.Records, confirmed.Bytes)
	s.c.begin(p, pos.Next)
}

// firstOffset returns the source offset at which to start copying a partition that has no position yet.
func (s *clusterSink) firstOffset(ctx context.Context, p *partition, d destination, targetID string) (int64, error) {
	from, err := s.c.firstOffset(ctx, p)
	if err != nil {
		return 0, err
	}
	// Report ErrLoop in preference to ErrOccupied. For ErrOccupied, logtool suggests --merge. In a loop, that
	// flag would send the target's own records back to the target.
	_, err = s.c.inflows.origins(p, from, targetID)
	if err := cmp.Or(err, s.checkUnoccupied(d.Partition)); err != nil {
		return 0, err
	}
	if other := s.others[p.Topic+"/"+p.id]; other != "" {
		s.c.warnf("the copy %.300q has copied the topic %s from a source with the same topic id; if that is this source, its records arrive twice", other, p.Topic)
	}
	// Bounds.Missed counts the offsets that the source has deleted since the copy began. If there are any,
	// the result is below the log start on purpose: the first read then reports ErrOvertaken.
	return from - p.bounds.Missed, nil
}

func (*clusterSink) limit(b Bounds) int64 { return b.Stable }

func (s *clusterSink) translate(p *partition, o offsetslog.GroupOffset) int64 {
	pos := s.positions[p.TopicPartition]
	if pos.Foreign >= 0 {
		s.c.warnf("the topic %s has records of other writers in the target, and groups are not moved past those", p.Topic)
	}
	return pos.translate(o.Offset)
}

// confirm checks the topic ids and the end offsets in the target before groups are moved. The broker checks
// neither: an offset commit identifies its topic only by name, and may have any offset.
func (s *clusterSink) confirm(ctx context.Context, parts []*partition) error {
	all, ids := make([]*kafka.Partition, len(parts)), map[string]string{}
	var names []string
	for _, p := range parts {
		names = append(names, p.Topic)
	}
	existing, _, err := s.client.Existing(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	if err != nil {
		return err
	}
	for name, t := range existing {
		ids[name] = idText(t.ID)
	}
	for i, p := range parts {
		// The method Client.Existing does not say why it has left out a topic. Look up that topic alone to get
		// the error.
		if _, known := ids[p.Topic]; !known {
			t, err := s.client.Topic(ctx, p.Topic)
			if errors.As(err, new(*kafka.MissingError)) {
				return fmt.Errorf("%w: %v", errStale, err)
			} else if err != nil {
				return err
			}
			ids[p.Topic] = idText(t.ID)
		}
		if differ(ids[p.Topic], s.positions[p.TopicPartition].TargetID) {
			return fmt.Errorf("%w: the topic %s has another id", errStale, p.Topic)
		}
		all[i] = s.destinations[p.TopicPartition].Partition
	}
	if err := s.client.Refresh(ctx, all); err != nil {
		return err
	}
	for i, p := range parts {
		if d := all[i]; d.Err != nil {
			return fmt.Errorf("%w: %s: %v", errStale, d.URL(), d.Err)
		} else if d.Offsets().End < s.positions[p.TopicPartition].TargetEnd {
			return fmt.Errorf("%w: %s ends below the copied records", errStale, d.URL())
		}
	}
	return nil
}

func (s *clusterSink) groups() (groupStore, error) { return s.client.Groups(), nil }

func (s *clusterSink) shares() (shareStore, error) { return s.client.Groups(), nil }

func (s *clusterSink) finish(ctx context.Context, parts []*partition) error {
	var shared []*kafka.Partition
	for _, p := range parts {
		if s.positions[p.TopicPartition].Foreign >= 0 {
			shared = append(shared, s.destinations[p.TopicPartition].Partition)
		}
		if p.next == p.bounds.Stable && p.next < p.bounds.End && s.c.opts.To == nil {
			s.c.warnf("%s is copied up to offset %d, where a transaction is open", p, p.next)
		}
	}
	if s.client.Refresh(ctx, shared) != nil {
		return ctx.Err() // the copy is complete without these warnings
	}
	for _, d := range shared {
		pos := s.positions[nameOf(d)]
		if stable, _ := d.LastStableOffset(); d.Err == nil && pos.TargetEnd > max(stable, pos.TargetStart) {
			s.c.warnf("%s: read_committed consumers of the target wait at offset %d until another producer ends its transaction", d, stable)
		}
	}
	return nil
}
