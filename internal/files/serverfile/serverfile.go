package serverfile

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/jsonfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Version is the version of the format.
const Version = 1

// State is the content of the file.
type State struct {
	Version   int    `json:"version"`
	ClusterID string `json:"cluster_id"`
	// OffsetsPartitions cannot be told from the directory while some are unused.
	OffsetsPartitions int32      `json:"offsets_partitions,omitempty"`
	Unfinished        Unfinished `json:"unfinished,omitzero"`
	// Defaults are for tools that read the directory. They also stand in for remembered settings that are absent.
	Defaults Defaults `json:"defaults,omitzero"`
	Access   Access   `json:"access,omitempty"`
}

type file struct {
	State
	// Checksum is absent in a file that an earlier release or a person has written.
	Checksum string `json:"crc32c,omitempty"`
}

// Access is how the last server has restricted its clients. It is empty if that server admitted everyone.
type Access string

const (
	// Users means that the server had users and their rights.
	Users Access = "users"
	// Certificates means that it had no users, but required client certificates.
	Certificates Access = "certificates"
	// Unknown means that a repair has accepted the loss of the file.
	Unknown Access = "unknown"
)

// New returns the state of a directory that was never served.
func New() State {
	var id checkpoint.UUID
	rand.Read(id[:])
	id[0] &= 0x7f // its text must not begin with a dash
	return State{Version: Version, ClusterID: id.String()}
}

// SetAccess changes State.Access while no server runs. It leaves a file that it cannot read to the server, which
// reports that.
func SetAccess(fsys vfs.FS, dir string, access Access) error {
	s, err := Read(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		s = New()
	}
	if s.Version != Version || s.Access == access {
		return nil
	}
	s.Access = access
	return Write(fsys, dir, s)
}

// Unfinished is the topic that is being created or deleted.
type Unfinished struct {
	Topic string `json:"topic"`
	// ID is the id of a topic that is being deleted.
	ID string `json:"id,omitempty"`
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

// Retention returns the cleanup policy and the retention of topics, or nil if they are unknown.
func (d Defaults) Retention() map[string]string {
	d.MaxMessageBytes = ""
	return d.OfTopics()
}

// OfTopics returns all defaults that a topic inherits, or nil if they are unknown.
func (d Defaults) OfTopics() map[string]string {
	t := d.Topics
	all := map[string]string{"cleanup.policy": t.Policy, "retention.ms": t.Time, "retention.bytes": t.Bytes,
		"local.retention.ms": t.LocalTime, "local.retention.bytes": t.LocalBytes, "max.message.bytes": d.MaxMessageBytes}
	maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
	if len(all) == 0 {
		return nil
	}
	return all
}

// SyntaxError means that the file is not the JSON of a State, or that its checksum is wrong.
type SyntaxError struct {
	Path string
	Err  error
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("%s: %v", e.Path, e.Err) }
func (e *SyntaxError) Unwrap() error { return e.Err }

// Read reads the file in dir. It does not check the version. After an error the State is zero.
func Read(fsys vfs.FS, dir string) (State, error) {
	path := filepath.Join(dir, layout.ServerStateName)
	data, err := jsonfile.Read(fsys, path, 1<<16)
	if err != nil {
		return State{}, err
	}
	var f file
	if err := json.Unmarshal(data, &f); err != nil {
		return State{}, &SyntaxError{path, err}
	}
	if sum, err := jsonfile.Checksum(data); f.Checksum != "" && (err != nil || sum != f.Checksum) {
		return State{}, &SyntaxError{path, errors.New(`its checksum is wrong (after an edit, set "crc32c" to "")`)}
	}
	return f.State, nil
}

// ReadDefaults returns zero Defaults for a file that cannot be read, which a server refuses.
func ReadDefaults(fsys vfs.FS, dir string) Defaults {
	s, _ := Read(fsys, dir)
	return s.Defaults
}

// Write replaces the file in dir, atomically and durably.
func Write(fsys vfs.FS, dir string, s State) error {
	f := file{State: s}
	data, err := json.Marshal(f)
	if err == nil {
		f.Checksum, err = jsonfile.Checksum(data)
	}
	if err == nil {
		data, err = json.Marshal(f)
	}
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, layout.ServerStateName), append(data, '\n'))
}
