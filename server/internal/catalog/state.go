package catalog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/vfs"
)

const stateVersion = 1

// state is what a server remembers beside the logs.
type state struct {
	Version   int    `json:"version"`
	ClusterID string `json:"cluster_id"`
	// OffsetsPartitions cannot be told from the directory while some are unused.
	OffsetsPartitions int32 `json:"offsets_partitions,omitempty"`
	// Unfinished is the topic that is being created or deleted.
	Unfinished unfinished `json:"unfinished,omitzero"`
	// Defaults are for tools that read the directory. The server itself never uses them.
	Defaults Defaults `json:"defaults,omitzero"`
}

// Defaults are the server's settings that decide which records it accepts, and how long records and
// committed offsets stay.
type Defaults struct {
	Topics struct {
		Policy     string `json:"cleanup.policy"`
		Time       string `json:"retention.ms"`
		Bytes      string `json:"retention.bytes"`
		LocalTime  string `json:"local.retention.ms"`
		LocalBytes string `json:"local.retention.bytes"`
	} `json:"topics"`
	// OffsetsMillis is offsetslog.Options.Retention, with -1 for any negative value.
	OffsetsMillis int64 `json:"offsets_retention_ms"`
	// MaxMessageBytes is message.max.bytes, which a copy of a topic needs.
	MaxMessageBytes string `json:"message_max_bytes,omitempty"`
}

// DefaultsOf returns the defaults of a server on the Catalog's Dir.
func (c *Catalog) DefaultsOf(offsetsRetention time.Duration) (d Defaults) {
	given := c.dir.Options().Log // without the stored broker settings, which every Dir applies itself
	all, t := properties.FormatTopic(&given), &d.Topics
	t.Policy, t.Time, t.Bytes = all["cleanup.policy"], all["retention.ms"], all["retention.bytes"]
	t.LocalTime, t.LocalBytes = all["local.retention.ms"], all["local.retention.bytes"]
	d.MaxMessageBytes, d.OffsetsMillis = all["max.message.bytes"], offsetsRetention.Milliseconds()
	if offsetsRetention < 0 {
		d.OffsetsMillis = -1
	}
	return d
}

type unfinished struct {
	Topic string `json:"topic"`
	// ID is the id of a topic that is being deleted.
	ID string `json:"id,omitempty"`
}

func (c *Catalog) fs() vfs.FS { return c.dir.TopicOptions("").FS }

func (c *Catalog) load() error {
	path := filepath.Join(c.dir.Path(), layout.ServerStateName)
	b, err := vfs.ReadFile(c.fs(), path, 1<<16)
	if errors.Is(err, fs.ErrNotExist) {
		c.state = state{Version: stateVersion, ClusterID: checkpoint.UUID(NewID()).String()}
		return nil
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &c.state); err != nil {
		return fmt.Errorf("%w: %s: %w; remove the file to start with a new cluster id", seglog.ErrCorrupt, path, err)
	}
	if c.state.Version != stateVersion {
		return fmt.Errorf("%s has version %d, and this seglog reads version %d", path, c.state.Version, stateVersion)
	}
	return nil
}

func (c *Catalog) save(next state) error {
	if next == c.state {
		return nil
	}
	b, err := json.Marshal(next)
	if err == nil {
		err = vfs.WriteFileAtomic(c.fs(), filepath.Join(c.dir.Path(), layout.ServerStateName), append(b, '\n'))
	}
	if err == nil {
		c.state = next
	}
	return err
}

// note writes the unfinished topic to disk.
func (c *Catalog) note(u unfinished) error {
	next := c.state
	next.Unfinished = u
	return c.save(next)
}

// mark notes the unfinished topic and hides it from clients.
func (c *Catalog) mark(u unfinished) error {
	err := c.note(u)
	if err == nil {
		c.hide(u.Topic)
	}
	return err
}

// Identity returns the ids in a broker's meta.properties. Without that file the cluster
// id is the directory's own, and the node is the given one. A directory that was never served takes
// the given cluster id, unless that is empty. Call it before Start.
func (c *Catalog) Identity(cluster string, node int32) (clusterID string, nodeID int32) {
	m, err := checkpoint.ReadMetaProperties(c.fs(), filepath.Join(c.dir.Path(), layout.MetaPropertiesName))
	if err != nil || m.ClusterID == "" || m.NodeID < 0 {
		if neverStarted := c.state.OffsetsPartitions == 0; neverStarted && cluster != "" {
			c.state.ClusterID = cluster
		}
		return c.state.ClusterID, node
	}
	return m.ClusterID, m.NodeID
}

// OffsetsPartitions returns what Start stored, or 0. Call it before serving.
func (c *Catalog) OffsetsPartitions() int32 { return c.state.OffsetsPartitions }

// Start stores the number of partitions of __consumer_offsets and the defaults, and with them
// the cluster id. Call it before serving.
func (c *Catalog) Start(offsetsPartitions int32, defaults Defaults) error {
	next := c.state
	next.OffsetsPartitions, next.Defaults = offsetsPartitions, defaults
	err := c.save(next)
	if vfs.IsNoSpace(err) && offsetsPartitions == c.state.OffsetsPartitions {
		return nil // an operator may restart with a lower retention because the disk is full
	}
	return err
}
