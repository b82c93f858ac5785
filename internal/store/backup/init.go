package backup

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/remote"
)

// This file tells a store that is meant to be new from one whose name is mistyped, or whose disk is not mounted.

// initKey has the form of a pack's key, so that every release accepts the object, and the clean-up removes it.
const initKey = packsPrefix + "00000000000000000000-init"

// ErrUnused means that a store has no history, and that Init has not prepared it for one.
var ErrUnused = fmt.Errorf("%w: the store has never been used; check its URL, and before a first start call InitStore", ErrNoPoint)

// Init prepares an empty store for a new history. It can be repeated until that begins.
func Init(ctx context.Context, store remote.Store, timeout time.Duration) error {
	c := newClient(store, timeout)
	found, err := c.firstKey(ctx, func(key string) bool { return !strings.HasPrefix(key, packsPrefix) })
	if err != nil {
		return err
	} else if found != "" {
		return fmt.Errorf("%w: the store is in use, and holds %.300q", fs.ErrExist, found)
	}
	if err := c.createBytes(ctx, initKey, []byte("init")); !isExists(err) {
		return err
	}
	return nil
}

// RefuseUnused returns ErrUnused if the store has nothing but the packs that a killed start can leave. The claim
// judges any other content.
func RefuseUnused(ctx context.Context, store remote.Store, timeout time.Duration) error {
	found, err := newClient(store, timeout).firstKey(ctx, func(key string) bool { return key == initKey || !strings.HasPrefix(key, packsPrefix) })
	if err == nil && found == "" {
		return ErrUnused
	}
	return err
}

// firstKey returns the first key in the store that matches, or "".
func (c *client) firstKey(ctx context.Context, matches func(key string) bool) (found string, err error) {
	err = c.list(ctx, "", "", func(o remote.Object) bool {
		if matches(o.Key) {
			found = o.Key
		}
		return found == ""
	})
	return found, err
}

// NeedsRestore reports whether a directory has no logs to go on from, other than those of an unfinished restore.
func (r *Restore) NeedsRestore() (bool, error) {
	used, err := HasOwnFiles(r.FS, r.Target)
	return !used || has(r.FS, r.Target, layout.RestoringName) && !IsCopy(r.FS, r.Target), err
}
