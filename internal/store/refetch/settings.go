package refetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// This file handles the loss of the files at the top of a log directory that cannot be rebuilt.

// SettingsFile is a file that seglog never deletes and cannot rebuild. seglog.partitions lists it once it exists.
type SettingsFile struct {
	Name    string
	Holds   string
	Without string // the state after Accept
}

// SettingsFiles has all such files.
var SettingsFiles = []SettingsFile{
	{topicfile.Name, "the settings of topics", "every topic keeps all records until you set its retention and cleanup.policy again"},
	{layout.ServerSettingsName, "the settings of groups and features", "groups and features have their default settings"},
	{layout.ServerStateName, "the cluster id", "the next server has a new cluster id, and needs --users or --without-users"},
	{layout.EpochFloorName, "the lowest unused leader epoch", "clients may not notice an earlier loss of records, so restart them"},
}

// LostSettings returns the files that the log directory lists, but lacks.
func LostSettings(fsys vfs.FS, dir string) ([]SettingsFile, error) {
	list, err := partitionlist.Read(fsys, dir)
	return slices.DeleteFunc(slices.Clone(SettingsFiles), func(f SettingsFile) bool {
		return !list.Get(f.Name).Exists() || !f.IsAbsent(fsys, dir)
	}), err
}

// CheckSettings returns an error if the log directory has lost a settings file.
func CheckSettings(fsys vfs.FS, dir string) error {
	lost, err := LostSettings(fsys, dir)
	if len(lost) > 0 {
		return lost[0].Loss(dir)
	}
	return err
}

// IsAbsent reports whether the log directory certainly lacks the file.
func (f SettingsFile) IsAbsent(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, f.Name))
	return errors.Is(err, fs.ErrNotExist)
}

// Loss returns the error for a log directory that has lost the file.
func (f SettingsFile) Loss(dir string) error {
	return fmt.Errorf("%s is absent, and with it %s; put it back, or run logtool repair %s --yes (with --remote URL if a store has a copy)",
		filepath.Join(dir, f.Name), f.Holds, fault.ShellWord(dir))
}

// Fetch writes the store's copy of the file into the log directory. It reports whether there is one. `top` is the
// copy of the directory's top, and may be nil.
func (f SettingsFile) Fetch(ctx context.Context, fsys vfs.FS, dir string, store backup.Reader, top *backup.Copy) (bool, error) {
	if top == nil || top.Files[f.Name].Size == 0 {
		return false, nil
	}
	stored := top.Files[f.Name]
	data, err := io.ReadAll(io.NewSectionReader(store.Open(ctx, f.Name, stored), 0, stored.Size))
	if err != nil {
		return false, err
	}
	return true, vfs.WriteFileAtomic(fsys, filepath.Join(dir, f.Name), data)
}

// Accept lets the log directory open without the lost file. The caller holds the directory's lock. `broker` may be nil.
func (f SettingsFile) Accept(fsys vfs.FS, dir string, broker *brokermeta.Metadata) error {
	list, err := partitionlist.Read(fsys, dir)
	if err != nil {
		return err
	}
	switch f.Name {
	case layout.ServerStateName:
		return serverfile.SetAccess(fsys, dir, serverfile.Unknown)
	case topicfile.Name:
		partitions := append(list.Names(), list.Names(partitionlist.Lost)...)
		return topicfile.Write(fsys, dir, keepingAll(partitions, broker))
	}
	return list.Change([]string{f.Name}, func(string, partitionlist.Entry) partitionlist.Entry {
		return partitionlist.Entry{}
	})
}

// keepingAll returns settings under which no default deletes or compacts the partitions, or expires an offset.
func keepingAll(partitions []string, broker *brokermeta.Metadata) topicfile.Content {
	c := topicfile.Content{Topics: map[string]topicfile.Topic{}}
	c.Remembered = c.Remembered.WithLimit(topicfile.OffsetsRetention, -1)
	for _, name := range partitions {
		p, err := layout.ParseDir(name)
		if err != nil || brokermeta.IsInternal(p.Topic) {
			continue
		}
		settings := map[string]string{}
		if t := broker.Topic(p.Topic); t != nil {
			maps.Copy(settings, t.Settings)
		}
		maps.Copy(settings, map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"})
		c.Topics[p.Topic] = topicfile.Topic{Settings: settings, Replaces: topicfile.Fingerprint(broker.Topic(p.Topic))}
	}
	return c
}
