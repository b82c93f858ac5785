package seglog

import (
	"cmp"
	"time"

	"github.com/seglog/seglog/remote"
)

// This file checks the arguments of backups and restores.

func checkStore(store remote.Store, timeout time.Duration) error {
	if store == nil {
		return &OptionError{Field: "store", Value: "nil", Want: "a remote store"}
	}
	return notNegative("Timeout", timeout)
}

func notNegative(field string, d time.Duration) error {
	if d < 0 {
		return &OptionError{Field: field, Value: d.String(), Want: "0 or above"}
	}
	return nil
}

func (o *BackupOptions) check(store remote.Store) error {
	return cmp.Or(checkStore(store, o.Timeout), notNegative("Window", o.Window))
}

// checkTakeOver refuses the options that would limit a restore, because TakeOver fences the store's writer
// and restores everything.
func (o *RestoreFromOptions) checkTakeOver(store remote.Store) error {
	if o.DryRun || !o.At.IsZero() || len(o.Topics) > 0 {
		return &OptionError{Field: "DryRun, At or Topics", Value: "set", Want: "none of them; they are for RestoreFrom"}
	}
	return checkStore(store, o.Timeout)
}
