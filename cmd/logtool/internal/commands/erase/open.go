package erase

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
)

// This file opens the logs that no server holds, for an erasure.

// writerOf returns the directory that would ship the log: its log directory, or else its own.
func writerOf(t logdir.Target) string {
	if t.Home != nil {
		return t.Home.Path
	}
	return t.Path
}

// checkStore refuses a stopped directory that ships, unless the command can ship the change to the same store.
func (o *eraseOptions) checkStore(t logdir.Target) error {
	dir := writerOf(t)
	if !backup.HasShipped(o.app.FS, dir) || (t.Home != nil && t.Home.IsServed()) {
		return nil
	}
	const throughServer = "start its server, and run the same command again"
	if at, _ := backup.ReadPosition(o.app.FS, dir); at.Replaceable { // the open reports an error
		return o.Refuse(o.app, "a standby may take over from "+dir+", and would not get the change", throughServer)
	}
	stores := backup.ShippedTo(o.app.FS, dir)
	if o.app.Remote != nil && (len(stores) == 0 || slices.Contains(stores, o.app.Remote.String())) {
		return nil
	}
	url := "URL"
	if len(stores) > 0 {
		url = typed.ShellWord(stores[0])
	}
	return o.Refuse(o.app, dir+" ships to a store, which would bring the records back",
		"--remote "+url+", if that is your store; or "+throughServer+"; or remove "+
			typed.ShellWord(filepath.Join(dir, layout.RemoteStateName))+", if the store is no longer used")
}

// mayHaveCopies reports whether records that the log no longer has may be in another file, in the store or with a
// reader in another process, as after a compaction, a crash or an interrupted erasure.
func (o *eraseOptions) mayHaveCopies(plan erased) bool {
	fsys, t := o.app.FS, plan.Target
	if plan.torn || (t.Home != nil && t.Home.Has(layout.RemoteCacheName) && !brokermeta.HadBroker(fsys, t.Home.Path)) {
		return true
	}
	entries, err := fsys.ReadDir(t.Path)
	for _, e := range entries {
		f, _ := layout.ParseFile(e.Name())
		if (f.Kind == layout.Log && f.State != layout.Live) || slices.Contains([]string{layout.TailName, layout.TailTempName, layout.RemoteCacheName}, e.Name()) {
			return true
		}
	}
	if t.Home != nil {
		for _, other := range t.Home.Others {
			if d, _ := layout.ParseDir(other.Name); d.State == layout.Deleted {
				return true
			}
		}
	}
	state, _ := (&checkpoint.StateFiles{FS: fsys, Dir: t.Path}).Read() // a log without a state has had no erasure
	recorded := manifest.File{FS: fsys, Path: filepath.Join(t.Path, layout.ManifestName)}
	if recorded.Read(0) != nil || recorded.Manifest().MayHaveRemoved() || state.LogStartOffset > 0 {
		return true
	}
	return err != nil || state.Erasing() || journal.HasFile(fsys, writerOf(t)) || backup.HasShipped(fsys, writerOf(t))
}

// shipping returns the options with which dir ships as its writer did, and false if it does not ship. A store that
// another writer has taken over refuses the open.
func (o *eraseOptions) shipping(dir string) (seglog.RemoteOptions, bool) {
	if !backup.HasShipped(o.app.FS, dir) {
		return seglog.RemoteOptions{}, false
	}
	_, async := o.app.FS.Stat(filepath.Join(dir, layout.SyncedName))
	return seglog.RemoteOptions{Store: o.app.Remote, Sync: async == nil, Timeout: o.app.StoreTimeout}, true
}

// openDir opens a log directory. For writing, that replays the journal and keeps the checkpoints right.
func (o *eraseOptions) openDir(s *selection.Selection, home *logdir.Dir, readOnly bool) (*seglog.Dir, error) {
	if o.opened[home] != nil {
		return o.opened[home], nil
	}
	opts, mode := logdir.WriteDirOptions(o.app, home.Path), "for writing"
	if readOnly {
		opts.ReadOnly, opts.LookupBytes, opts.Remote, mode = true, -1, o.app.ReadRemote(home.Path), "read-only"
	} else if remote, ships := o.shipping(home.Path); ships {
		opts.Remote = remote
	}
	opts.Topics = map[string]seglog.Options{}
	for topic, logs := range s.ByTopic {
		own := logs[0].WriteOptions() // the checks depend on the cleanup policy
		own.Tiered = own.Tiered && opts.Remote.Store != nil
		opts.Topics[topic] = own
	}
	o.app.Verbosef("opening %s %s", home.Path, mode)
	d, err := seglog.OpenDir(home.Path, opts)
	if err == nil {
		o.opened[home] = d
	}
	return d, err
}

func (o *eraseOptions) openAlone(t logdir.Target, readOnly bool) (*seglog.Log, error) {
	opts := t.WriteOptions() // the checks depend on the cleanup policy
	if readOnly {
		opts.ReadOnly = true
		return logdir.OpenExisting(o.app, t.Path, opts)
	}
	remote, ships := o.shipping(t.Path)
	if !ships {
		return o.app.OpenToWrite(t.Path, opts)
	}
	opts.FS, opts.Remote, opts.Tiered = o.app.FS, remote, o.app.IsTiered(t.Path)
	log, err := seglog.Open(t.Path, opts)
	if err != nil {
		return nil, err
	}
	if err := o.app.ReportRecovery(t.Path, log); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// openToRead opens a log for a search of the tool's own. Alone, each would read the checkpoints of all partitions.
func (o *eraseOptions) openToRead(t logdir.Target) (*seglog.Log, error) {
	t.Implicit = inDir(t)
	return logdir.OpenTarget(o.app, t)
}

// release reports what the open of a log has found, and closes it. openAlone has made those reports already.
func (o *eraseOptions) release(e *erased, log *seglog.Log, readOnly bool) error {
	switch {
	case readOnly:
		if inDir(e.Target) {
			o.app.WarnOfJournal(e.Path)
			o.app.CheckRemote(e.Path)
			o.app.NoteLosses(e.Path, log)
		}
		stats, err := log.Stats()
		e.torn = len(stats.Recovery.Cut) > 0
		return errors.Join(err, log.Close())
	case inDir(e.Target):
		return errors.Join(o.app.ReportRecovery(e.Path, log), log.Close(), ondisk.RemoveMarked(o.app, e.Path))
	}
	return log.Close()
}
