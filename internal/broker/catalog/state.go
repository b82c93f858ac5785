package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/vfs"
)

// DefaultsOf returns the defaults of a server on the Catalog's Dir.
func (c *Catalog) DefaultsOf(offsetsRetention time.Duration) (d serverfile.Defaults) {
	given := c.dir.Options().Log // without the stored broker settings, which every Dir applies itself
	all, t := properties.FormatTopic(&given), &d.Topics
	t.Policy, t.Time, t.Bytes = all["cleanup.policy"], all["retention.ms"], all["retention.bytes"]
	t.LocalTime, t.LocalBytes = all["local.retention.ms"], all["local.retention.bytes"]
	d.MaxMessageBytes, d.OffsetsMillis = all["max.message.bytes"], offsetsRetention.Milliseconds()
	if offsetsRetention < 0 || offsetsRetention == seglog.KeepForever {
		d.OffsetsMillis = -1
	}
	return d
}

func (c *Catalog) fs() vfs.FS { return c.dir.TopicOptions("").FS }

func (c *Catalog) load() (err error) {
	c.state, err = serverfile.Read(c.fs(), c.dir.Path())
	var syntax *serverfile.SyntaxError
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.state = serverfile.New()
		return nil
	case errors.As(err, &syntax):
		return fmt.Errorf("%w: %w; to start with a new cluster id, remove the file and run logtool repair %s --yes",
			seglog.ErrCorrupt, err, fault.ShellWord(c.dir.Path()))
	case err == nil && c.state.Version != serverfile.Version:
		path := filepath.Join(c.dir.Path(), layout.ServerStateName)
		return fmt.Errorf("%s has version %d, and this seglog reads version %d", path, c.state.Version, serverfile.Version)
	}
	return err
}

func (c *Catalog) save(next serverfile.State) error {
	if next == c.state {
		return nil
	}
	err := serverfile.Write(c.fs(), c.dir.Path(), next)
	if err == nil {
		c.state = next
	}
	return err
}

// note writes the unfinished topic to disk.
func (c *Catalog) note(u serverfile.Unfinished) error {
	next := c.state
	next.Unfinished = u
	return c.save(next)
}

// mark notes the unfinished topic and hides it from clients.
func (c *Catalog) mark(u serverfile.Unfinished) error {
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

// KeepUsers records that the server has users, or refuses a server without users if an earlier one had them. Call it
// before Start.
func (c *Catalog) KeepUsers(hasUsers bool) error {
	next := c.state
	switch {
	case hasUsers:
		next.Access = serverfile.Users
	case next.Access == serverfile.Users:
		return &seglog.OptionError{Field: "Security.Users", Value: "nil",
			Want: "users, because the directory was served with them, and every client could read and change all topics; if that is meant, set IgnoreEarlierUsers"}
	}
	if err := c.save(next); !vfs.IsNoSpace(err) { // a server must start on a full disk, and the next start tries again
		return err
	}
	return nil
}

// OffsetsPartitions returns what Start stored, or 0. Call it before serving.
func (c *Catalog) OffsetsPartitions() int32 { return c.state.OffsetsPartitions }

// Start stores the number of partitions of __consumer_offsets and the defaults, and with them
// the cluster id. Call it before serving.
func (c *Catalog) Start(offsetsPartitions int32, defaults serverfile.Defaults) error {
	next := c.state
	next.OffsetsPartitions, next.Defaults = offsetsPartitions, defaults
	err := c.save(next)
	if vfs.IsNoSpace(err) && offsetsPartitions == c.state.OffsetsPartitions {
		return nil // an operator may restart with a lower retention because the disk is full
	}
	return err
}
