package repair

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// repairRewinds replaces the damaged seglog.rewound of each named log directory. It must precede the repair of the
// partitions, which records their losses in that file.
func (o *repairOptions) repairRewinds(s *selection.Selection) error {
	var unrepaired error
	for _, d := range s.Dirs {
		ledger := rewound.Ledger{FS: o.app.FS, Dir: d.Path, Exclusive: true}
		if _, err := ledger.Pending(); err == nil {
			continue
		} else if !errors.Is(err, rewound.ErrDamaged) {
			return err
		}
		path := filepath.Join(d.Path, layout.RewoundName)
		saved := path + ".cut"
		if !o.apply {
			repair := repairadvice.WithStore(o.app, d.Path, "logtool repair "+typed.ShellWord(d.Path)+" --yes")
			unrepaired = app.Hint(app.Damagef("%s is damaged", path), repair)
		} else if err := o.replaceRewinds(ledger, saved); err != nil {
			return fmt.Errorf("replace %s: %w", path, err)
		}
		if err := o.printRewinds(path, saved); err != nil {
			return err
		}
		o.app.Warnf("it is unknown which partitions were rewound, so check the offsets of all groups: " +
			"a group that had read records which were lost or truncated would skip the records that took their offsets")
	}
	return unrepaired
}

func (o *repairOptions) replaceRewinds(ledger rewound.Ledger, saved string) error {
	lock, err := o.app.FS.Lock(filepath.Join(ledger.Dir, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return err
	}
	defer lock.Close()
	return ledger.ReplaceDamaged(saved)
}

func (o *repairOptions) printRewinds(path, saved string) error {
	out := o.app.Out
	if out.JSON() {
		return out.Emit(out.Object("damaged_rewinds").String("file", path).String("saved_as", saved).Bool("dry_run", !o.apply))
	}
	return out.Linef("%s the damaged %s, and %s it as %s: the next start aborts all open transactions",
		o.word("replaced", "would replace"), path, o.word("saved", "save"), filepath.Base(saved))
}
