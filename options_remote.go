package seglog

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// RemoteOptions make a Dir or a standalone Log ship (upload) its changes to a remote store. Each shipment adds a restore
// point to the store's history. [RestoreFrom] can restore the directory to any point within Window.
// docs/backup.md describes the guarantees and costs.
//
// The store must be empty, or hold this directory's own history. OpenDir refuses any other store with
// ErrInvalidBackup or ErrTakenOver. To replace a lost directory, see [TakeOver].
type RemoteOptions struct {
	// Store is the remote store that receives the shipments. nil means that nothing is shipped.
	Store remote.Store
	// With Sync, a record counts as durable only when it is both on disk and in the store. This
	// applies in all partitions to SyncAlways, Log.Sync, Log.WaitDurable, Offsets.Durable and readers
	// that set Durable. Concurrent callers share one upload. With Sync, OpenDir returns only when the
	// store has the whole directory.
	Sync bool
	// Interval is the time between two shipments. Default: 1 second.
	Interval time.Duration
	// Window is how long a restore point is kept. The newest restore point never expires. Default: 24
	// hours, or the last window that was given for the store, if that is longer.
	Window time.Duration
	// Timeout is how long a request to the store may stall. A large request that has stalled gets more time
	// in its next attempt, so a slow link makes progress. With Sync, Timeout also limits calls that
	// take no context: such a call returns ErrNotShipped if it has waited this long for the store. A
	// read of remote records returns ErrRemoteUnavailable after this time. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, is called during large uploads, such as the initial upload, with the bytes
	// uploaded so far and the total. Calls do not overlap.
	Progress func(done, total int64)
	// CacheBytes limits the cache of remote indexes and records, which is on the local disk and is
	// emptied at Close. Default: 1 GiB. Minimum: 1 MiB. With ReadOnly, and while the disk is full, the
	// cache is in memory and takes at most 64 MiB.
	CacheBytes int64
	// NoShipping uses the store only to read remote segments. ReadOnly implies it. Use it to change a
	// single partition of a Dir that ships to the store: the Dir ships the changes at its next start.
	NoShipping bool

	windowOmitted bool // Window was 0
}

const (
	defaultRemoteInterval = time.Second
	defaultRemoteWindow   = 24 * time.Hour
	defaultCacheBytes     = 1 << 30
	// claimWait is how long OpenDir waits for an unreachable store, if OpenDir can continue without the
	// store. It can continue if RemoteOptions.Sync is off and the directory has shipped before.
	claimWait = 3 * time.Second
)

func (o *RemoteOptions) resolve(readOnly bool) error {
	if o.Store == nil && !o.Sync {
		return nil
	}
	setDefault(&o.Interval, defaultRemoteInterval)
	o.windowOmitted = o.Window == 0 || o.windowOmitted && o.Window == defaultRemoteWindow
	setDefault(&o.Window, defaultRemoteWindow)
	setDefault(&o.Timeout, backup.DefaultTimeout)
	setDefault(&o.CacheBytes, defaultCacheBytes)
	var err error
	if o.Store == nil {
		err = &OptionError{Field: "Remote.Sync", Value: "true", Want: "false without Remote.Store"}
	} else if o.NoShipping = o.NoShipping || readOnly; o.NoShipping && o.Sync {
		err = &OptionError{Field: "Remote.Sync", Value: "true", Want: "false with ReadOnly or Remote.NoShipping"}
	}
	return errors.Join(err,
		inRange("Remote.Interval", o.Interval, time.Millisecond, math.MaxInt64/4),
		inRange("Remote.Window", o.Window, time.Millisecond, math.MaxInt64),
		inRange("Remote.Timeout", o.Timeout, time.Millisecond, math.MaxInt64),
		inRange("Remote.CacheBytes", o.CacheBytes, 1<<20, math.MaxInt64/8),
	)
}

func (o *RemoteOptions) ships() bool { return o.Store != nil && !o.NoShipping }

// refuseStoreInside returns an error if the store is a local directory inside dir, because the backup
// would be lost together with dir.
func refuseStoreInside(fsys vfs.FS, dir string, store remote.Store, field string) error {
	local, ok := store.(*remote.Directory)
	if !ok {
		return nil
	}
	for _, pair := range [][2]string{{dir, local.Path()}, {vfs.ResolveExisting(fsys, dir), vfs.ResolveExisting(fsys, local.Path())}} {
		if rel, err := filepath.Rel(pair[0], pair[1]); err == nil && filepath.IsLocal(rel) {
			return &OptionError{Field: field, Value: local.Path(), Want: "a directory outside of " + dir}
		}
	}
	return nil
}

// sameAsTotal is Kafka's value for a local retention limit that equals the limit of the whole log.
const sameAsTotal = -2

// resolveRemote checks the options that only a standalone log has.
func (o *Options) resolveRemote() error {
	if o.Tiered && o.Remote.Store == nil && !o.ReadOnly {
		return &OptionError{Field: "Tiered", Value: "true", Want: "false without Remote.Store"}
	}
	return o.Remote.resolve(o.ReadOnly)
}

func (o *Options) tiersFit() error {
	switch {
	case o.Tiered && o.CleanupPolicy.Compacts():
		return &OptionError{Field: "Tiered", Value: "true", Want: "false for a compacted log"}
	case o.Tiered && o.MaxBytes > 0:
		return &OptionError{Field: "MaxBytes", Value: fmt.Sprint(o.MaxBytes), Want: "0 for a tiered log; set LocalRetentionBytes instead"}
	}
	return nil
}

var errNoShipping error = &OptionError{Field: "Remote.Store", Value: "nil", Want: "a store to ship to"}
