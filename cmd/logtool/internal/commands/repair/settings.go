package repair

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
)

// repairSettings fetches the settings files that the named log directories have lost, or accepts their loss.
func (o *repairOptions) repairSettings(ctx context.Context, s *selection.Selection) error {
	if len(o.topics) > 0 {
		return nil
	}
	var unrepaired error
	for _, d := range s.Dirs {
		lost, err := refetch.LostSettings(o.app.FS, d.Path)
		if err != nil {
			return err
		}
		for _, f := range lost {
			path := filepath.Join(d.Path, f.Name)
			repair := repairadvice.WithStore(o.app, d.Path, "logtool repair "+typed.ShellWord(d.Path)+" --yes")
			fetched := false
			if o.apply {
				fetched, err = o.replaceSettings(ctx, d, f)
			} else {
				unrepaired = app.Hint(app.Damagef("%s is absent", path), repair)
			}
			if err != nil {
				return fmt.Errorf("replace %s: %w", path, err)
			}
			if o.apply && repairadvice.OmittedStore(o.app, d.Path) != "" {
				o.app.Warnf("the store was not asked for its copy of %s; to fetch that, run before the next start: rm -f %s; %s",
					f.Name, typed.ShellWord(path), repair)
			}
			if err := o.printSettings(path, f, fetched); err != nil {
				return err
			}
		}
	}
	return unrepaired
}

func (o *repairOptions) replaceSettings(ctx context.Context, d *logdir.Dir, f refetch.SettingsFile) (fetched bool, _ error) {
	lock, err := o.app.FS.Lock(filepath.Join(d.Path, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return false, err
	}
	defer lock.Close()
	if o.app.Remote != nil {
		store := backup.NewReader(o.app.Remote, 0)
		top, err := store.FindTop(ctx, o.app.FS, d.Path)
		if err != nil {
			return false, err
		}
		if fetched, err := f.Fetch(ctx, o.app.FS, d.Path, store, top); fetched || err != nil {
			return fetched, err
		}
	}
	cluster, _ := d.Cluster() // nil unless the directory is a broker's
	return false, f.Accept(o.app.FS, d.Path, cluster)
}

func (o *repairOptions) printSettings(path string, f refetch.SettingsFile, fetched bool) error {
	switch out := o.app.Out; {
	case out.JSON():
		return out.Emit(out.Object("lost_settings").String("file", path).Bool("fetched", fetched).Bool("dry_run", !o.apply))
	case fetched:
		return out.Linef("fetched %s from the store", path)
	case o.apply:
		return out.Linef("accepted the loss of %s: %s", path, f.Without)
	default:
		return out.Linef("would accept the loss of %s, unless --remote has a copy: %s", path, f.Without)
	}
}
