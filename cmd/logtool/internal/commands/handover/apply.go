package handover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

// apply changes the directory. Kafka does not start without meta.properties, so that file comes last.
func (h *handover) apply(ctx context.Context, network *network) (*plan, error) {
	opts, err := h.dirOptions()
	if err != nil {
		return nil, err
	}
	opts.Remote, opts.ReserveBytes = h.app.WriteRemote(h.path), -1 // Kafka has no use for the reserve
	h.app.Verbosef("opening %s for writing", h.path)
	dir, err := seglog.OpenDir(h.path, opts)
	if err != nil {
		return nil, err
	}
	p, err := h.applyTo(ctx, dir, network)
	if err := errors.Join(err, dir.Close()); err != nil {
		return nil, err
	}
	identity := checkpoint.MetaProperties{Version: 1, ClusterID: p.clusterID, NodeID: p.cluster.NodeID, DirectoryID: p.cluster.DirectoryID}
	return p, checkpoint.WriteMetaProperties(h.app.FS, h.file(layout.MetaPropertiesName), identity, h.app.Now().UTC())
}

func (h *handover) applyTo(ctx context.Context, dir *seglog.Dir, network *network) (p *plan, err error) {
	// The directory was not locked while the user was asked.
	if err := errors.Join(h.checkOwner(), h.checkLocal(dir)); err != nil {
		return nil, err
	}
	if err := h.load(ctx, dir); err != nil {
		return nil, err
	}
	if err := h.settle(ctx, dir); err != nil {
		return nil, err
	}
	if err := h.coverGaps(ctx, dir); err != nil {
		return nil, err
	}
	h.served, err = h.readServed()
	if err != nil {
		return nil, err
	}
	if p, err = h.plan(dir, network); err != nil {
		return nil, err
	}
	for _, t := range p.cluster.Topics {
		if err := errors.Join(app.Interrupted(ctx), complete(dir, t)); err != nil {
			return nil, err
		}
	}
	p.cluster.NextProducerID, err = h.nextProducerID(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err := h.removeDeleted(); err != nil {
		return nil, err
	}
	// A topic without an id is one that a program created, and seglog applies no default retention to it.
	// So it gets its id only when the metadata has its retention. But Kafka sets a partition without an id
	// aside, so the ids come first in a directory that Kafka would accept already.
	if h.home.Has(layout.MetaPropertiesName) {
		if err := h.writeIDs(dir, p); err != nil {
			return nil, err
		}
		return p, p.cluster.Write(h.app.FS, h.path, h.app.Now())
	}
	if err := p.cluster.Write(h.app.FS, h.path, h.app.Now()); err != nil {
		return nil, err
	}
	return p, h.writeIDs(dir, p)
}

// settle starts and stops a server without a listener. That finishes what only seglog knows about: a topic
// that was half created or deleted, the commits of deleted partitions, the members and transactions that
// lived in a program's own process, and a share group's list of its states.
func (h *handover) settle(ctx context.Context, dir *seglog.Dir) error {
	var opts server.Options
	if h.served.Defaults.Retention() != nil { // a server records its defaults only if it was started from settings
		config, err := server.ConfigFromProperties(nil)
		if err != nil {
			return err
		}
		opts = config.Server
	}
	given := h.config.Server
	opts.ClusterID, opts.Groups.Partitions, opts.Transactions.Partitions = given.ClusterID, given.Groups.Partitions, given.Transactions.Partitions
	opts.Groups.Retention, opts.Groups.RetentionCheckInterval = h.served.offsetsRetention(), -1
	opts.Transactions.IDExpiration, opts.Transactions.CheckInterval, opts.Transactions.NoProducers = -1, -1, true
	opts.Shares.HoldDeadLetters, opts.Shares.PruneInterval = true, -1
	opts.IgnoreEarlierUsers = true // it has no listener
	srv, err := server.New(dir, opts)
	if err != nil {
		return err
	}
	// The server only logs that it cannot load a group. Kafka must not get such a directory unnoticed.
	if err := errors.Join(srv.Groups().Load(ctx), srv.Shares().Reconcile(ctx), srv.Shutdown(context.Background())); err != nil {
		return err
	}
	open, err := txn.FindOpen(ctx, dir)
	for _, t := range open {
		if t.Status == txn.Hanging {
			h.app.Warnf("%s-%d has a transaction from offset %d that no coordinator will end, so read_committed consumers stop there; see logtool transactions %s",
				t.Topic, t.Partition, t.FirstOffset, typed.ShellWord(h.path))
		}
	}
	return err
}

// coverGaps keeps Kafka's replicas from ending before a gap at the end of a log, whose offsets they would use again.
func (h *handover) coverGaps(ctx context.Context, dir *seglog.Dir) error {
	for _, p := range dir.Partitions() {
		log, err := dir.Partition(p.Topic, p.Partition)
		if err != nil {
			return err
		}
		clients, err := log.CoverGaps(ctx)
		for _, note := range clients.Notes() {
			h.app.Warnf("%s: %s", p.Name, note)
		}
		if app.IsDamage(err) {
			return app.Hint(err, "logtool repair "+typed.ShellWord(h.file(p.Name)))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// complete creates the missing partitions of a topic, and notes the leader epochs. With a lower epoch in the
// metadata, Kafka would append batches with falling epochs.
func complete(dir *seglog.Dir, t *brokermeta.Topic) error {
	var missing []int32
	last := int32(len(t.Partitions) - 1)
	for n := range last + 1 {
		if dir.Incarnation(t.Name, n).Serial == 0 {
			missing = append(missing, n)
		}
	}
	if len(missing) > 0 {
		if err := dir.CreatePartitions(t.Name, missing, &seglog.CreateOptions{TopicID: dir.Incarnation(t.Name, last).TopicID}); err != nil {
			return err
		}
	}
	for n, p := range t.Partitions {
		log, err := dir.Partition(t.Name, n)
		if err != nil {
			return err
		}
		p.LeaderEpoch = max(log.LeaderEpoch(), 0)
	}
	return nil
}

// removeDeleted removes the directories of deleted partitions. Kafka would load them first, and fails on
// one that had offloaded segments.
func (h *handover) removeDeleted() error {
	entries, err := h.app.FS.ReadDir(h.path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if name, err := layout.ParseDir(e.Name()); err == nil && name.State == layout.Deleted && e.IsDir() {
			if err := vfs.RemoveTree(h.app.FS, h.file(e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h *handover) writeIDs(dir *seglog.Dir, p *plan) error {
	for _, t := range p.cluster.Topics {
		for n := range int32(len(t.Partitions)) {
			partition := h.file(fmt.Sprintf("%s-%d", t.Name, n))
			var err error
			if dir.Incarnation(t.Name, n).TopicID != t.ID {
				err = checkpoint.WritePartitionMetadata(h.app.FS, filepath.Join(partition, layout.PartitionMetadataName), checkpoint.PartitionMetadata{TopicID: t.ID})
			} else { // an earlier run may have been killed after its rename
				err = h.app.FS.SyncDir(partition)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
