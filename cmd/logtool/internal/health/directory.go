package health

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

func (c *check) contents() error {
	entries, err := c.fsys.ReadDir(c.Path)
	if err != nil {
		return err
	}
	if err := c.checkpoints(); err != nil {
		return err
	}
	c.ownFiles()
	lost, err := refetch.LostSettings(c.fsys, c.Path)
	if err != nil {
		return err
	}
	for _, f := range lost {
		fix := "logtool repair " + c.word("") + " --yes  # unless you can put the file back; --remote URL fetches it"
		c.add(seglog.Damage, "settings_missing", f.Name, fix, "the file is absent, and with it "+f.Holds)
	}
	if c.Broker {
		if err := c.identity(); err != nil {
			return err
		}
		c.access(layout.LockFileName, true)
		c.access(layout.MetaPropertiesName, false)
		c.space()
	}
	parse := logfiles.FolderParser(c.fsys, c.Path)
	for _, e := range entries {
		if vfs.IsDir(c.fsys, c.Path, e) {
			c.subdirectory(e.Name(), parse)
		}
	}
	return nil
}

// ownFiles checks the files of seglog whose damage makes an open or a server refuse the directory.
func (c *check) ownFiles() {
	for _, name := range backup.CheckedFiles() {
		err := backup.CheckFile(c.fsys, c.Path, name)
		if err == nil {
			continue
		}
		fix := "restore it from a backup"
		switch { // no backup has these files
		case errors.Is(err, rewound.ErrDamaged):
			fix = "logtool repair " + c.word("") + " --yes"
		case name == layout.RewoundName, strings.HasPrefix(name, layout.RemoteStateName):
			fix = "" // the error says what to do
		}
		c.add(seglog.Damage, "checkpoint_bad", name, fix, strings.TrimPrefix(err.Error(), seglog.ErrCorrupt.Error()+": "))
	}
}

func (c *check) checkpoints() error {
	c.flushed = map[layout.Dir]int64{}
	for _, name := range []string{layout.RecoveryPointName, layout.LogStartName, layout.HighWatermarkName, layout.CleanerOffsetName} {
		entries, bad, err := checkpoint.ReadOffsets(c.fsys, c.path(name))
		if err == nil && len(bad) > 0 {
			err = bad[0]
		}
		switch {
		case errors.Is(err, checkpoint.ErrCorrupt):
			f := c.add(seglog.Damage, "checkpoint_bad", name, "mv "+c.word(name)+" "+c.word(name+".bad"), cause(err))
			f.Stops = c.Broker
			if !c.Broker {
				f.Severity, f.Fix = seglog.Warning, "" // a seglog.Dir rewrites it
			}
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		}
		for _, e := range entries {
			if name == layout.RecoveryPointName {
				c.flushed[layout.Dir{Topic: e.Topic, Partition: e.Partition}] = e.Offset
			}
		}
		c.access(name, false)
	}
	return nil
}

// cause formats a checkpoint error without the file name.
func cause(err error) string {
	var corrupt *checkpoint.CorruptError
	if !errors.As(err, &corrupt) {
		return err.Error()
	}
	text := fmt.Sprintf("want %s, found %s", corrupt.Expected, corrupt.Found)
	if corrupt.Line > 0 {
		return fmt.Sprintf("line %d: %s", corrupt.Line, text)
	}
	return text
}

func (c *check) identity() (err error) {
	const name = layout.MetaPropertiesName
	c.id, err = checkpoint.ReadMetaProperties(c.fsys, c.path(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.stops("meta_properties_missing", name, c.writeIdentity(), "the file is missing")
	case errors.Is(err, checkpoint.ErrCorrupt):
		c.stops("meta_properties_bad", name, c.writeIdentity(), cause(err))
	case err != nil:
		return err
	case c.id.ClusterID == "" && c.id.NodeID == checkpoint.NoNodeID:
		c.stops("meta_properties_bad", name, c.writeIdentity(), "it has neither a cluster id nor a node id")
	default:
		if why := c.contradiction(); why != "" {
			c.stops("meta_properties_mismatch", name, "check that the right disks are mounted, and that all belong to the same broker", why)
		}
		c.identities = append(c.identities, c.id)
	}
	return nil
}

func (c *check) contradiction() string {
	if want := strings.TrimSpace(c.properties["node.id"]); want != "" && want != fmt.Sprint(c.id.NodeID) {
		return fmt.Sprintf("it belongs to node %d, but server.properties has node.id=%s", c.id.NodeID, want)
	}
	if c.Cluster != nil && len(c.Cluster.Nodes) > 0 && len(c.flushed) > 0 && c.id.NodeID != checkpoint.NoNodeID && !c.Cluster.Nodes[c.id.NodeID] {
		return fmt.Sprintf("it belongs to node %d, which was never a broker of this cluster", c.id.NodeID)
	}
	for _, other := range c.identities {
		switch {
		case other.ClusterID != c.id.ClusterID || other.NodeID != c.id.NodeID:
			return fmt.Sprintf("it belongs to node %d in cluster %s, but another directory belongs to node %d in cluster %s", c.id.NodeID, c.id.ClusterID, other.NodeID, other.ClusterID)
		case other.DirectoryID == c.id.DirectoryID && !c.id.DirectoryID.IsZero():
			return "another directory has the same directory.id"
		}
	}
	return ""
}

// writeIdentity returns a command that recreates meta.properties, with placeholders for unknown values.
// No other file in a directory has the cluster id.
func (c *check) writeIdentity() string {
	cluster, node, directory := "CLUSTER_ID", cmp.Or(c.properties["node.id"], "NODE_ID"), ""
	if c.Cluster != nil && len(c.Cluster.Nodes) == 1 {
		node = fmt.Sprint(slices.Collect(maps.Keys(c.Cluster.Nodes))[0])
	}
	if len(c.identities) > 0 {
		cluster, node = c.identities[0].ClusterID, fmt.Sprint(c.identities[0].NodeID)
	}
	if n, err := strconv.ParseInt(node, 10, 32); err == nil {
		for p := range c.flushed {
			if id := c.assigned(p, int32(n)); !id.IsZero() {
				directory = "directory.id=" + id.String() + `\n`
			}
		}
	}
	text := fmt.Sprintf(`version=1\ncluster.id=%s\nnode.id=%s\n%s`, cluster, node, directory)
	return fmt.Sprintf("printf %s > %s  # the cluster's id is in server.log and on the other nodes",
		"'"+strings.ReplaceAll(text, "'", "")+"'", c.word(layout.MetaPropertiesName))
}

func (c *check) space() {
	const least = 64 << 10 // for the checkpoints and the first records of the metadata
	if free, err := c.fsys.FreeSpace(c.Path); err == nil && free < least {
		c.add(seglog.Warning, "disk_full", ".", "logtool top "+c.word("")+", then logtool trim "+c.word("")+" --free SIZE", "the disk is full").Stops = true
	}
}

// access checks and reports whether the broker can read a file, or write it if write is set. It assumes
// that the broker runs as the owner of the log directory.
func (c *check) access(name string, write bool) bool {
	dir, err := c.fsys.Stat(c.Path)
	if err != nil || !c.Broker || c.Running {
		return true
	}
	user, group, _ := vfs.Owner(dir)
	if user == 0 {
		return true
	}
	info, err := c.fsys.Stat(c.path(name))
	if err != nil {
		return true
	}
	uid, gid, _ := vfs.Owner(info)
	need := fs.FileMode(0o4)
	if write {
		need = 0o6
	}
	if gid == group {
		need <<= 3
	}
	if uid == user || info.Mode()&need == need {
		return true
	}
	c.stops("wrong_owner", name, fmt.Sprintf("chown -R %d:%d %s", user, group, c.word("")),
		fmt.Sprintf("it belongs to user %d, and the directory's owner, user %d, cannot open it", uid, user))
	return false
}

func (c *check) metadataLog() {
	if c.ClusterErr != nil && !c.Running && !errors.Is(c.ClusterErr, fs.ErrPermission) {
		f := c.add(seglog.Damage, "metadata_bad", brokermeta.DirName, restoreMetadata, c.ClusterErr.Error())
		f.Lost, f.Stops = true, errors.Is(c.ClusterErr, brokermeta.ErrNoBeginning)
	}
	c.bootstrap()
	name := filepath.Join(brokermeta.DirName, layout.QuorumStateName)
	if state, err := vfs.ReadFile(c.fsys, c.path(name), 1<<20); err == nil && !json.Valid(state) {
		c.stops("quorum_state_bad", name, c.moveOut(name), "it is not JSON")
	}
}

// bootstrap checks a file that the broker reads at every start, and needs only at its first.
func (c *check) bootstrap() {
	const name = layout.KRaftBootstrapName
	data, _ := vfs.ReadFile(c.fsys, c.path(name), 16<<20)
	for len(data) > 0 {
		b, err := record.Parse(data)
		if err != nil {
			c.stops("bootstrap_bad", name, c.moveOut(name), err.Error())
			return
		}
		data = data[b.Size():]
	}
}
