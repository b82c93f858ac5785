package seglog

import (
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
)

// This file keeps a Dir from opening without a settings file that it had. Retention would apply its defaults,
// the server would have another identity, and leader epochs could be used twice.

// noteSettings lists the settings files that exist. It also writes the entries that a full disk has delayed.
func (d *Dir) noteSettings() error {
	var names []string
	for _, f := range refetch.SettingsFiles {
		if !d.remote.expected.Get(f.Name).Exists() && d.exists(d.file(f.Name)) {
			names = append(names, f.Name)
		}
	}
	return d.recordAs(partitionlist.Present, names)
}

// requireSettings fetches the absent settings files, and returns an error if a listed one stays absent.
func (d *Dir) requireSettings() error {
	for _, f := range refetch.SettingsFiles {
		if d.opts.ReadOnly || !f.IsAbsent(d.opts.FS, d.path) {
			continue
		}
		switch fetched, err := d.fetchSettings(f); {
		case err != nil:
			return fmt.Errorf("%w; it cannot be fetched from the remote store: %w", f.Loss(d.path), err)
		case fetched:
			d.logger().Warn("fetched absent files from the remote store", "files", 1, "first", f.Name)
		case d.remote.expected.Get(f.Name).Exists():
			return f.Loss(d.path)
		}
	}
	return nil
}

// fetchSettings reports whether it has fetched the file. It waits for a store that is not claimed only if the
// file is listed.
func (d *Dir) fetchSettings(f refetch.SettingsFile) (_ bool, err error) {
	o := d.opts.Remote
	if o.Store == nil {
		return false, nil
	}
	var top *backup.Copy
	var known bool
	if d.remote.Shipper != nil {
		top, known = d.remote.Copy(".")
	}
	ctx := context.Background()
	store := backup.NewReader(o.Store, o.Timeout)
	if !known && d.remote.expected.Get(f.Name).Exists() {
		top, err = store.FindCopy(ctx, d.opts.FS, d.path)
		if err != nil {
			return false, err
		}
	}
	return f.Fetch(ctx, d.opts.FS, d.path, store, top)
}
