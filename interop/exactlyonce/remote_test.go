package exactlyonce

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/remote"
)

func TestRemoteStoreInADirectory(t *testing.T) {
	proveStore(t, func(t *testing.T) remote.Store { return must(remote.NewDirectory(t.TempDir(), nil)) })
}

func TestRemoteStoreOnS3(t *testing.T) {
	s3 := interop.StartSeaweedFS(t)
	s3.Setenv(t)
	proveStore(t, func(t *testing.T) remote.Store { return s3.Store(t, filepath.Base(t.Name())) })
}

func proveStore(t *testing.T, newStore func(*testing.T) remote.Store) {
	for _, policy := range []string{"remote", "always"} {
		t.Run("lost-disks-sync-"+policy, func(t *testing.T) {
			t.Parallel()
			loseDisks(t, newStore(t), policy)
		})
	}
	t.Run("race", func(t *testing.T) {
		t.Parallel()
		raceForStore(t, newStore(t))
	})
}

const shippingInterval = 200 * time.Millisecond

// acknowledged is what the clients knew at one time.
type acknowledged struct {
	at      time.Time
	ordered [partitions]int
	booked  int
}

// loseDisks kills the server under load, deletes its directory and restores it, while the tellers go on.
func loseDisks(t *testing.T, store remote.Store, policy string) {
	testkit.InitStore(t, store)
	server := interop.StartServer(t, "", "--set", "group.min.session.timeout.ms=500",
		"--remote", store.String(), "--restore", "--sync", policy, "--remote-interval", shippingInterval.String())
	hire := func(addr, id string) *interop.Process { return startSelf(t, "franz", addr, id) }
	b := &servedBank{bank{t: t, path: server.LogDir}, server, connect(t, server.Addr), hire, map[string]*interop.Process{}}
	createTopics(t, b.client, partitions, "transfers", "ledger")
	b.hire("a")
	b.hire("b")
	random, rounds := rand.New(rand.NewPCG(1+level.Seed(), 2)), interop.Size(3, 50)
	var lostOrders, lostBookings int
	var longest time.Duration
	for range rounds {
		b.feed(20)
		b.awaitBooked(b.total())
		known := []acknowledged{b.acknowledged()}
		work := func() {
			b.feed(partitions)
			known = append(known, b.acknowledged())
		}
		interop.Await(t, "the store has this round's first bookings", func() bool {
			work()
			point, err := seglog.RestoreFrom(t.Context(), store, "", seglog.RestoreFromOptions{DryRun: true})
			return err == nil && point.Time.After(known[0].at)
		})
		for range 1 + random.IntN(20) {
			work()
		}
		last := known[len(known)-1]
		server.Kill()
		killed := time.Now()
		require.NoError(t, os.RemoveAll(b.path))

		copied := t.TempDir()
		point := must(seglog.RestoreFrom(t.Context(), store, copied, seglog.RestoreFromOptions{}))
		b.client.Close() // its sequence numbers may be ahead of the restored logs
		server.Start()
		booked := b.audit(copied)
		for _, k := range known {
			if policy == "remote" || k.at.Before(point.Time) {
				require.GreaterOrEqual(t, booked, k.booked)
				for n, ordered := range k.ordered {
					require.GreaterOrEqual(t, int(point.Logs[fmt.Sprint("transfers-", n)].End), ordered)
				}
			}
		}
		lostBookings, longest = lostBookings+max(0, last.booked-booked), max(longest, killed.Sub(point.Time))

		b.client = connect(t, server.Addr)
		lostOrders += b.dropLostOrders()
	}
	b.feed(20)
	b.awaitBooked(b.total())
	server.Kill()
	require.Equal(t, b.total(), b.audit(copyDir(t, b.path)))
	if policy == "remote" {
		require.Zero(t, lostOrders)
	}
	t.Logf("%d lost disks, %d transfers, %d transactions open at a kill; lost %d orders and %d bookings; the newest point was at most %v before a kill",
		rounds, b.total(), b.caught, lostOrders, lostBookings, longest.Round(time.Millisecond))
}

func (b *bank) total() (n int) {
	for _, orders := range b.orders {
		n += len(orders)
	}
	return n
}

func (b *servedBank) acknowledged() (a acknowledged) {
	for n, orders := range b.orders {
		a.ordered[n] = len(orders)
	}
	a.booked = committed(b.t, b.client, "bank", "transfers")
	a.at = time.Now()
	return a
}

// dropLostOrders cuts the model down to the served directory, which must hold a prefix of each partition.
func (b *bank) dropLostOrders() (lost int) {
	kept := stored(b.t, b.path, "transfers", seglog.ReadUncommitted)
	for n, orders := range b.orders {
		i := 0
		for i < len(orders) && len(kept) > 0 && kept[0] == string(orders[i]) {
			i, kept = i+1, kept[1:]
		}
		b.orders[n], lost = orders[:i], lost+len(orders)-i
	}
	require.Empty(b.t, kept, "transfers are doubled or out of order")
	return lost
}

// raceForStore starts two servers at once on a store that has a writer, and produces to all three.
// One must remain, with every record that any of them has acknowledged.
func raceForStore(t *testing.T, store remote.Store) {
	var mu sync.Mutex
	var acked []string
	var producers sync.WaitGroup
	serving := regexp.MustCompile(`serving .* on (\S+)\n`)
	ctx, stop := context.WithCancel(t.Context())
	defer producers.Wait()
	defer stop()
	type rival struct {
		*interop.Process
		client *kgo.Client
		acked  int // guarded by mu
	}
	produce := func(r *rival) {
		for n := 0; ctx.Err() == nil && !r.Exited(); n++ {
			value, done := fmt.Sprint(r.Pid(), "-", n), make(chan struct{})
			r.client.Produce(ctx, &kgo.Record{Topic: "race", Value: []byte(value)}, func(_ *kgo.Record, err error) {
				mu.Lock()
				defer mu.Unlock()
				if close(done); err == nil {
					acked, r.acked = append(acked, value), r.acked+1
				}
			})
			select {
			case <-done:
			case <-ctx.Done():
			}
		}
	}
	testkit.InitStore(t, store)
	var rivals []*rival
	for range interop.Size(2, 20) {
		for range 2 {
			rivals = append(rivals, &rival{Process: interop.StartProcess(t, exec.Command(interop.LogtoolPath(t),
				"serve", t.TempDir(), "--listen", "127.0.0.1:0", "--remote", store.String(), "--restore", "--sync", "remote"))})
		}
		interop.Await(t, "one server remains, and acknowledges records", func() bool {
			rivals = slices.DeleteFunc(rivals, func(r *rival) bool {
				if !r.Exited() {
					return false
				}
				require.NotZero(t, r.Wait())
				require.Regexp(t, "claimed it at|holds the backup of", r.Output())
				if r.client != nil {
					r.client.Close()
				}
				return true
			})
			require.NotEmpty(t, rivals, "all servers have stopped")
			for _, r := range rivals {
				if m := serving.FindStringSubmatch(r.Output()); m != nil && r.client == nil {
					r.client = connect(t, m[1], kgo.AllowAutoTopicCreation())
					producers.Go(func() { produce(r) })
				}
			}
			mu.Lock()
			defer mu.Unlock()
			return len(rivals) == 1 && rivals[0].acked >= 10
		})
	}
	rivals[0].Kill()
	stop()
	producers.Wait()
	copied := t.TempDir()
	must(seglog.RestoreFrom(t.Context(), store, copied, seglog.RestoreFromOptions{}))
	copies := map[string]int{}
	for _, value := range stored(t, copied, "race", seglog.ReadUncommitted) {
		copies[value]++
		require.Equal(t, 1, copies[value], "%s is doubled", value)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, value := range acked {
		require.Equal(t, 1, copies[value], "%s is lost", value)
	}
	t.Logf("%d records acknowledged", len(acked))
}
