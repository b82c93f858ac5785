package seglog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/partitionlist"
	"github.com/seglog/seglog/internal/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// settingsFiles are the files with stored settings. seglog never deletes them, and without them retention
// would apply its defaults.
var settingsFiles = []string{topicfile.Name, layout.ServerSettingsName}

// noteSettings lists the settings files that exist. It also writes the entries that a full disk has delayed.
func (d *Dir) noteSettings() error {
	var names []string
	for _, name := range settingsFiles {
		if _, err := d.opts.FS.Stat(d.file(name)); err == nil {
			names = append(names, name)
		}
	}
	return d.record(names, func(string, partitionlist.Entry) partitionlist.Entry {
		return partitionlist.Entry{State: partitionlist.Present}
	})
}

// fetchSettings fetches a settings file if it is absent and the store has it.
func (d *Dir) fetchSettings(name string) error {
	path := d.file(name)
	if _, err := d.opts.FS.Stat(path); !errors.Is(err, fs.ErrNotExist) || !d.remote.expected.copied {
		return nil
	}
	data, err := d.storedSettings(name)
	if err == nil && len(data) == 0 {
		return nil
	}
	if err == nil {
		err = vfs.WriteFileAtomic(d.opts.FS, path, data)
	}
	if err != nil {
		return fmt.Errorf("%s is absent, and cannot be fetched from the remote store: %w; without it, retention could delete what its settings keep; to go on without it, remove %s",
			path, err, d.file(partitionlist.FileName))
	}
	d.logger().Warn("fetched absent files from the remote store", "files", 1, "first", name)
	return nil
}

// storedSettings returns the store's copy of a settings file, or nil. It waits for a store that is not claimed
// only if the file is listed.
func (d *Dir) storedSettings(name string) (_ []byte, err error) {
	var top *backup.Copy
	var known bool
	if d.remote.Shipper != nil {
		top, known = d.remote.Copy(".")
	}
	ctx, o := context.Background(), d.opts.Remote
	switch {
	case !known && !d.remote.expected.Get(name).Exists():
		return nil, nil
	case o.Store == nil:
		return nil, errors.New("the directory was opened without its store")
	}
	store := backup.NewReader(o.Store, o.Timeout)
	if !known {
		top, err = store.FindCopy(ctx, d.opts.FS, d.path)
	}
	if top == nil {
		return nil, err
	}
	f := top.Files[name]
	return io.ReadAll(io.NewSectionReader(store.Open(ctx, name, f), 0, f.Size))
}
