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
// It also handles a directory that last ran with Remote.Sync, now runs without, and could not tell its
// store. A restore would let the current producers continue, although it lacks their next writes. So they
// are fenced now, and continue with ids that the store does not have.
func (c *Coordinator) resetAfterRestore() error {
	err := c.resetClients(layout.RewoundName, "the restored directory may lack acknowledged writes")
	if err != nil || c.dir.RemoteOptions().Sync || c.opts.NoProducers {
		return err
	}
	return c.resetClients(layout.SyncedName, "the directory no longer waits for its remote store, and could not tell the store")
}

// resetClients does nothing unless the directory has the named marker file, which it removes at the end.
//
// It aborts the open transactions, forgets all transactional ids, and removes the members of all
// groups. Raising the epochs would not do: a producer may have reached the next epoch already.
func (c *Coordinator) resetClients(name, reason string) error {
	fsys, marker := c.dir.TopicOptions(Topic).FS, filepath.Join(c.dir.Path(), name)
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
		if g.MemberCount > 0 && (ids > 0 || name == layout.RewoundName) {
			err = errors.Join(err, c.store.RemoveMembers(ctx, g.Group))
		}
	}
	if err = errors.Join(err, c.state.ends().sync()); err == nil {
		err = errors.Join(fsys.Remove(marker), fsys.SyncDir(c.dir.Path()))
	}
	if err != nil {
		return fmt.Errorf("reset the clients, because %s: %w", reason, err)
	}
	if ids > 0 {
		c.logger.Warn("transactional producers and group members must start again", "reason", reason, "transactional_ids", ids)
	}
	return nil
}
