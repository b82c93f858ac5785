package checkpoint

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// MetaProperties is the content of meta.properties, which identifies the owner of a log directory
// (MetaProperties.java). docs/reference/format/checkpoints.md#metaproperties has the keys. Others are skipped.
type MetaProperties struct {
	Version     int
	ClusterID   string // "" if there is none
	NodeID      int32  // broker.id or node.id; NoNodeID if there is none
	DirectoryID UUID   // zero if there is none
}

// NoNodeID is the NodeID if meta.properties has none.
const NoNodeID int32 = -1

// ParseMetaProperties parses the contents of meta.properties. Every error is a *CorruptError.
func ParseMetaProperties(data []byte) (MetaProperties, error) {
	properties, err := ParseProperties(data)
	if err != nil {
		return MetaProperties{}, err
	}
	m := MetaProperties{NodeID: NoNodeID, ClusterID: properties["cluster.id"]}
	nodeKey := "broker.id"
	if text, found := properties["version"]; found {
		switch strings.TrimSpace(text) {
		case "0":
		case "1":
			m.Version, nodeKey = 1, "node.id"
		default:
			return MetaProperties{}, &CorruptError{Expected: "version 0 or 1", Found: text}
		}
	}
	node, found := properties[nodeKey]
	if found {
		id, err := strconv.ParseInt(node, 10, 32)
		if err != nil {
			return MetaProperties{}, &CorruptError{Expected: nodeKey + " as a number", Found: node}
		}
		m.NodeID = int32(id)
	}
	if m.Version > 0 && !found {
		return MetaProperties{}, &CorruptError{Expected: nodeKey}
	}
	if _, found := properties["cluster.id"]; m.Version > 0 && !found {
		return MetaProperties{}, &CorruptError{Expected: "cluster.id"}
	}
	if text, found := properties["directory.id"]; found {
		id, ok := ParseUUID(text)
		if !ok {
			return MetaProperties{}, &CorruptError{Expected: "directory.id as a UUID", Found: text}
		}
		m.DirectoryID = id
	}
	return m, nil
}

// ReadMetaProperties reads a file and parses it with ParseMetaProperties. It returns fs.ErrNotExist
// if the file is missing.
func ReadMetaProperties(fsys vfs.FS, path string) (MetaProperties, error) {
	data, err := ReadFile(fsys, path, maxSmallFile)
	if err != nil {
		return MetaProperties{}, err
	}
	m, err := ParseMetaProperties(data)
	return m, In(path, err)
}

// AppendMetaProperties appends a version 1 meta.properties file to dst, with the date comment that
// Java writes (PropertiesUtils.java). It returns ErrInvalid if the node id is negative, or if the
// cluster id contains characters that are illegal in a topic name.
func AppendMetaProperties(dst []byte, m MetaProperties, now time.Time) ([]byte, error) {
	if m.Version != 1 || m.NodeID < 0 || layout.CheckTopic(m.ClusterID) != nil {
		return nil, fmt.Errorf("meta.properties of version %d, node %d, cluster %q: %w", m.Version, m.NodeID, m.ClusterID, ErrInvalid)
	}
	dst = fmt.Appendf(dst, "#\n#%s\nnode.id=%d\n", now.Format("Mon Jan 02 15:04:05 MST 2006"), m.NodeID)
	if !m.DirectoryID.IsZero() {
		dst = fmt.Appendf(dst, "directory.id=%s\n", m.DirectoryID)
	}
	return fmt.Appendf(dst, "version=1\ncluster.id=%s\n", m.ClusterID), nil
}

// WriteMetaProperties atomically and durably replaces the file at path with m. If writing fails, the
// old file is intact.
func WriteMetaProperties(fsys vfs.FS, path string, m MetaProperties, now time.Time) error {
	data, err := AppendMetaProperties(nil, m, now)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return vfs.WriteFileAtomic(fsys, path, data)
}
