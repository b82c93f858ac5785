package txn

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
)

// resetAfterRestore handles a directory that was restored without the last writes that its clients
// saw acknowledged. A producer that went on would commit a transaction whose first records are
// lost. A member of a group would commit offsets past input whose output is lost.
//
// So it aborts the open transactions, forgets all transactional ids, and removes the members of all
// groups. Raising the epochs would not do: a producer may have reached the next epoch already.
func (c *Coordinator) resetAfterRestore() error {
	fsys, marker := c.dir.TopicOptions(Topic).FS, filepath.Join(c.dir.Path(), layout.RewoundName)
	if _, err := fsys.Stat(marker); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	ids := len(c.entries)
	err := c.each(func(e *entry) error {
		err := c.finish(e)
		if err == nil && e.State.undecided() {
			err = c.fence(e)
		}
		if err != nil {
			return err
		}
		return c.forget(e)
	})
	ctx := context.Background()
	groups, _ := c.store.Groups(ctx) // a group that cannot be loaded takes no commits
	for _, g := range groups {
		if g.MemberCount > 0 {
			err = errors.Join(err, c.store.RemoveMembers(ctx, g.Group))
		}
	}
	if err = errors.Join(err, c.state.ends().sync()); err == nil {
		err = errors.Join(fsys.Remove(marker), fsys.SyncDir(c.dir.Path()))
	}
	if err != nil {
		return fmt.Errorf("reset the clients of a restored directory: %w", err)
	}
	if ids > 0 {
		c.logger.Warn("the restored directory may lack acknowledged writes, so transactional producers and group members must start again", "transactional_ids", ids)
	}
	return nil
}
