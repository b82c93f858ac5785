package vfs

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lockFrom does what Lock does after the kernel of one side has granted the lock.
func lockFrom(t *testing.T, mount, name string, mode LockMode) (*holderRecord, error) {
	mountOf = func(*os.File) string { return mount }
	defer func() { mountOf = sharedMount }()
	f, err := openLock(name, mode)
	require.NoError(t, err)
	r, err := recordHolder(f, mode)
	t.Cleanup(func() {
		r.release()
		f.Close()
	})
	return r, err
}

// pause stops the renewals, as a crash does too.
func (r *holderRecord) pause() {
	if r.stop != nil {
		close(r.stop)
		r.renewing.Wait()
		r.stop = nil
	}
}

func TestAHolderOnTheOtherSideOfASharedFolderIsNoticed(t *testing.T) {
	for _, sides := range [][2]string{{"guest", noMount}, {noMount, "guest"}, {"guest", "other-guest"}} {
		for _, mode := range []LockMode{Exclusive, Shared} {
			synctest.Test(t, func(t *testing.T) {
				name := filepath.Join(t.TempDir(), ".lock")
				first, err := lockFrom(t, sides[0], name, Exclusive)
				require.NoError(t, err)
				_, err = lockFrom(t, sides[1], name, mode)
				require.ErrorIs(t, err, ErrLocked, sides)
				require.False(t, first.lost())

				first.release()
				_, err = lockFrom(t, sides[1], name, mode)
				require.NoError(t, err, sides)
			})
		}
	}
}

func TestTheRecordOfACrashedHolderIsReplaced(t *testing.T) {
	for _, c := range []struct {
		first, second string
		waits         bool
	}{{noMount, noMount, false}, {"guest", "guest", false}, {"guest", noMount, true}, {"guest", "rebooted", true}} {
		synctest.Test(t, func(t *testing.T) {
			name := filepath.Join(t.TempDir(), ".lock")
			first, err := lockFrom(t, c.first, name, Exclusive)
			require.NoError(t, err)
			first.pause()
			start := time.Now()
			second, err := lockFrom(t, c.second, name, Exclusive)
			require.NoError(t, err, c)
			require.Equal(t, c.waits, time.Since(start) >= staleAfter, c)
			second.release()
			require.Equal(t, c.first != noMount, first.lost(), c)
		})
	}
}
