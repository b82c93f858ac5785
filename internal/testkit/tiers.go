package testkit

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// RemoteWindow is the RemoteOptions.Window of a Remote. It gives a clean-up every second.
const RemoteWindow = 24 * time.Second

// Remote is the simulated store of a tiered log in a model test. The test must run on the fake clock of
// testing/synctest, so that the log tiers and cleans up only while the test waits for the store or sleeps.
// A nil *Remote stands for a log without tiers: Connect, Disconnect, Settle and Codec then do nothing.
type Remote struct {
	Store  *simstore.Store
	Client *simstore.Client // of the process that has the log open

	mu     sync.Mutex
	random *rand.Rand // nil if no request fails
}

// NewRemote returns an empty store in which one request in eight fails, in ways that a retry overcomes.
func NewRemote(seed uint64) *Remote {
	return &Remote{Store: simstore.New(), random: rand.New(rand.NewPCG(seed, 39))}
}

// Clone returns the store as it is now. No request to the clone fails.
func (r *Remote) Clone() *Remote {
	if r == nil {
		return nil
	}
	return &Remote{Store: r.Store.Clone()}
}

func (r *Remote) fault(simstore.Request) simstore.Fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.random == nil || r.random.IntN(8) > 0 {
		return simstore.None
	}
	return []simstore.Fault{simstore.Fail, simstore.FailAfter, simstore.OwnConflict, simstore.Late}[r.random.IntN(4)]
}

// Connect gives opts the client of a new process.
func (r *Remote) Connect(opts *seglog.Options) {
	if r != nil {
		r.Client = r.Store.Client()
		r.Client.SetFaults(r.fault)
		opts.Remote = seglog.RemoteOptions{Store: r.Client, Window: RemoteWindow}
	}
}

// Disconnect fails all later requests of the current process, as if it had been killed.
func (r *Remote) Disconnect() {
	if r != nil {
		r.Client.Kill()
	}
}

// Settle returns when all background work is done, or waits for the clock.
func (r *Remote) Settle() {
	if r != nil {
		synctest.Wait()
	}
}

// Codec replaces zstd for a tiered log. Its pooled decoders have channels, which must not pass from one
// run of synctest to another.
func (r *Remote) Codec(c record.Codec) record.Codec {
	if r != nil && c == record.Zstd {
		return record.Snappy
	}
	return c
}

// Pass lets time go by on the fake clock.
func Pass(d time.Duration) {
	time.Sleep(d) // takes no real time
	synctest.Wait()
}

// Readable describes the bounds of a log, its records, and which of those below `stable` are committed.
func Readable(t TB, l *seglog.Log, stable int64) []string {
	t.Helper()
	at := l.Offsets()
	all := []string{fmt.Sprint(at.Start, at.End)}
	for _, isolation := range []seglog.Isolation{seglog.ReadLogEnd, seglog.ReadCommitted} {
		for r, err := range l.Records(t.Context(), at.Start, &seglog.IterOptions{Isolation: isolation}) {
			if Hangs(t, l, err) {
				break
			}
			require.NoError(t, err)
			if isolation == seglog.ReadLogEnd || r.Offset < stable {
				all = append(all, fmt.Sprintf("%v %d %d %q %q", isolation, r.Offset, r.Timestamp, r.Key, r.Value))
			}
		}
	}
	return all
}

// RequireRestores ships l, and compares it with a complete restore and with a restore that leaves the
// tiered segments in the store.
func (r *Remote) RequireRestores(t TB, l *seglog.Log) {
	t.Helper()
	require.NoError(t, l.Ship(t.Context()))
	store, stable := r.Store.Clone(), Stable(t, l)
	want := Readable(t, l, stable)
	for _, keep := range []bool{false, true} {
		opts := seglog.Options{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), ReadOnly: true}
		_, err := seglog.RestoreFrom(t.Context(), store.Client(), "copy", seglog.RestoreFromOptions{FS: opts.FS, KeepRemote: keep})
		require.NoError(t, err, "KeepRemote %v", keep)
		if keep {
			opts.Remote.Store = store.Client()
		}
		restored, err := seglog.Open("copy", opts)
		require.NoError(t, err, "KeepRemote %v", keep)
		defer restored.Close()
		require.Equal(t, want, Readable(t, restored, stable), "KeepRemote %v", keep)
	}
	report, err := seglog.VerifyBackup(t.Context(), store.Client(), seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Damage)
}

// RequireTidy waits for the clean-up. It then requires that the store has exactly the tiered segments
// that l lists, and that l can be restored. It moves the leader epoch on, because the clean-up removes an
// abandoned upload only after the next change.
func (r *Remote) RequireTidy(t TB, l *seglog.Log) {
	t.Helper()
	Pass(RemoteWindow)
	require.NoError(t, l.SetLeaderEpoch(l.LeaderEpoch()+1))
	Pass(2 * RemoteWindow)
	stats := l.RemoteStats()
	require.NoError(t, cmp.Or(stats.TierErr, stats.CleanupErr))
	var want, got []string
	local := map[string]bool{} // the backup of a local segment may use other objects than its remote copy
	for _, s := range Segments(t, l) {
		if stem := strings.TrimSuffix(s.Object, ".log"); s.Remote {
			want = append(want, stem+".log", stem+".indexes", stem+".rsm-manifest")
		}
		local[fmt.Sprintf("%020d", s.BaseOffset)] = !s.Offloaded
	}
	for key := range r.Store.Objects() {
		if base, _, _ := strings.Cut(path.Base(key), "-"); strings.HasPrefix(key, "segments/") && (!local[base] || slices.Contains(want, key)) {
			got = append(got, key)
		}
	}
	require.ElementsMatch(t, want, got)
	r.RequireRestores(t, l)
}
