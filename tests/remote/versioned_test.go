package remote_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
)

// markers models a versioned bucket, in which a listing must scan a delete marker for each deleted key
// in its range.
type markers struct {
	sync.Mutex
	deleted []string
	passed  map[string]int // by prefix, the most markers that one listing has scanned
}

type versioned struct {
	remote.Store
	*markers
}

func (v versioned) Delete(ctx context.Context, keys ...string) error {
	v.Lock()
	v.deleted = append(v.deleted, keys...)
	v.Unlock()
	return v.Store.Delete(ctx, keys...)
}

func (v versioned) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	v.Lock()
	var n int
	for _, key := range v.deleted {
		if strings.HasPrefix(key, prefix) && key > after {
			n++
		}
	}
	v.passed[prefix] = max(v.passed[prefix], n)
	v.Unlock()
	return v.Store.List(ctx, prefix, after)
}

func TestListingCostDoesNotGrowWithDeleteMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &markers{passed: map[string]int{}}
		w := newMember(newWorld(t, 1, syncsRemotely))
		s := newMember(w.other())
		for _, m := range []*member{w, s} {
			m.wrap = func(store remote.Store) remote.Store { return versioned{store, bucket} }
			m.start().isWriter()
		}
		w.write(w.log("idle", 0), 3)
		l := w.log("plain", 0)
		for range 150 {
			start := l.Offsets().End
			testkit.Roll(t, l)
			w.write(l, 2)
			require.NoError(t, l.DeleteBefore(max(0, start-10)))
			advanceClock(4 * time.Second)
		}
		require.NoError(t, s.statusErr())
		require.Greater(t, len(bucket.deleted), 800)
		for prefix, passed := range bucket.passed {
			require.Less(t, passed, 40, prefix)
		}
		objects, _ := storeBytes(w.store, "")
		require.Less(t, objects, 200)
		requireValidBackup(t, w.store)
	})
}
