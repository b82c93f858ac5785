package remote_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

// The default timeout of a standby, and the intervals derived from it.
const (
	timeout   = 6 * time.Second
	heartbeat = timeout / 3
	poll      = 250 * time.Millisecond
)

// member is a machine that runs OpenStandby.
type member struct {
	*world
	wrap   func(remote.Store) remote.Store // may be nil
	status atomic.Pointer[seglog.StandbyStatus]
	ended  atomic.Pointer[error] // from DirEvents.ShippingEnded
	cancel context.CancelFunc
	result chan opened // nil unless OpenStandby runs
	err    error
}

type opened struct {
	dir *seglog.Dir
	err error
}

func syncsRemotely(o *seglog.DirOptions) { o.Remote.Sync = true }

func newMember(w *world) *member {
	m := &member{world: w}
	testkit.InitStore(w.T, w.store.Client())
	w.Cleanup(m.kill)
	return m
}

// firstWriter returns a member that has opened an empty store, and has shipped some records.
func firstWriter(t *testing.T, seed uint64) *member {
	m := newMember(newWorld(t, seed, syncsRemotely)).start()
	require.True(t, m.isWriter(), "%v", m.err)
	m.write(m.log("plain", 0), 40)
	m.ship()
	return m
}

// standby returns another machine that follows the store.
func (m *member) standby() *member {
	s := newMember(m.other()).start()
	advanceClock(time.Second)
	require.False(m, s.isWriter())
	require.NoError(m, s.err)
	return s
}

func (m *member) start() *member {
	var store remote.Store = link{m.client, &m.viewing, m.store.Client()}
	if m.wrap != nil {
		store = m.wrap(store)
	}
	opts := dirOptions(m.disk, store)
	m.change(&opts)
	opts.Events.ShippingEnded = func(err error) { m.ended.Store(&err) }
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan opened, 1)
	m.cancel, m.result, m.err = cancel, result, nil
	m.ended.Store(nil)
	go func() {
		d, err := seglog.OpenStandby(ctx, "data", opts, seglog.StandbyOptions{Status: func(s seglog.StandbyStatus) { m.status.Store(&s) }})
		result <- opened{d, err}
	}()
	return m
}

// isWriter reports whether OpenStandby has returned a Dir.
func (m *member) isWriter() bool {
	synctest.Wait()
	if len(m.result) > 0 {
		r := <-m.result
		m.Dir, m.err, m.result = r.dir, r.err, nil
		m.cancel()
	}
	return m.Dir != nil
}

// kill ends the process in either role.
func (m *member) kill() {
	m.client.Kill()
	after := m.disk.Kill()
	if m.result != nil {
		m.cancel()
		m.Dir, m.result = (<-m.result).dir, nil
	}
	if m.Dir != nil {
		_ = m.Close() // it cannot reach the store
	}
	m.Dir, m.disk, m.client = nil, after, m.store.Client()
}

func (m *member) stop() {
	require.NoError(m, m.Close())
	m.Dir = nil
}

func (m *member) statusErr() error {
	synctest.Wait()
	return m.status.Load().Err
}

func (m *member) files(dir string) (names []string) {
	entries, err := m.disk.FS().ReadDir(dir)
	require.NoError(m, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (m *member) read(path string) []byte {
	data, err := vfs.ReadFile(m.disk.FS(), path, 1<<30)
	require.NoError(m, err)
	return data
}

func (m *member) injectFault(match func(simstore.Request) bool, fault simstore.Fault) {
	m.client.SetFaults(func(r simstore.Request) simstore.Fault {
		if match(r) {
			return fault
		}
		return simstore.None
	})
}

func always(simstore.Request) bool { return true }

func writers(members ...*member) []*member {
	return slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return !m.isWriter() })
}

// lockedLog collects the log lines of machines. It leaves out those about the requests of a killed one.
type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !strings.Contains(string(line), "the process was killed") {
		l.text.Write(line)
	}
	return len(line), nil
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Three machines take turns. Each new writer must show exactly what the last one had shipped.
func TestEachTakeoverContinuesWithEverythingThatWasShipped(t *testing.T) {
	effort.Slow(t)
	defer func(interval int64) { resume.Interval = interval }(resume.Interval)
	resume.Interval = 500 // so that these small segments get resume points
	for seed := range level.Seeds(effort.Size(2, effort.Long(8, 60))) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var logged lockedLog
				w := newMember(newWorld(t, seed, func(o *seglog.DirOptions) {
					o.Remote.Sync, o.Logger = true, slog.New(slog.NewTextHandler(&logged, nil))
				})).start()
				require.True(t, w.isWriter())
				w.tiered = seed%2 == 1
				all, random := []*member{w, w.standby(), w.standby()}, w.rand
				for range effort.Size(3, 5) {
					for range 12 {
						w.step()
						advanceClock(time.Duration(random.IntN(8000)) * time.Millisecond)
						if random.IntN(5) == 0 {
							advanceClock(6 * timeout) // the standbys index their idle logs
						}
						if s := all[random.IntN(3)]; s != w && random.IntN(6) == 0 {
							s.kill()
							s.start()
						}
					}
					advanceClock(3 * time.Second)
					w.ship()
					want, old := w.view(), w
					require.Equal(t, []*member{w}, writers(all...))
					if random.IntN(2) == 0 {
						w.stop()
						advanceClock(poll)
					} else {
						w.kill()
						advanceClock(timeout + 2*poll)
					}
					require.NotContains(t, logged.String(), "would not take over")
					require.NotContains(t, logged.String(), "is damaged")
					require.Len(t, writers(all...), 1, "%v %v %v", all[0].status.Load(), all[1].status.Load(), all[2].status.Load())
					w = writers(all...)[0]
					require.Equal(t, want, w.view())
					require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
					for name := range want {
						_, err := seglog.Verify(t.Context(), "data/"+name, seglog.VerifyOptions{FS: w.disk.Kill().FS(), OnProblem: func(p seglog.Problem) {
							require.Equal(t, seglog.Note, p.Severity, "%s: %+v", name, p)
						}})
						require.NoError(t, err)
					}
					old.start()
				}
				advanceClock(time.Second)
				for _, m := range all {
					require.True(t, m == w || m.statusErr() == nil && m.err == nil, "%v %v", m.statusErr(), m.err)
				}
				requireValidBackup(t, w.store)
			})
		})
	}
}

// slowUploads takes a minute for each entry, and keeps the request alive meanwhile.
type slowUploads struct {
	remote.Store
	on *atomic.Bool
}

func (s slowUploads) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	for i := 0; i < 60 && s.on.Load() && strings.HasPrefix(key, "entries/"); i++ {
		time.Sleep(time.Second) // on the fake clock
		_, _ = body.Read(nil)
	}
	return s.Store.Create(ctx, key, body, size)
}

func TestAHealthyWriterIsNeverDisplaced(t *testing.T) {
	effort.Slow(t)
	creates := func(r simstore.Request) bool { return r.Verb == "create" }
	outage := func(match func(simstore.Request) bool, fault simstore.Fault) func(w, s *member, _ *atomic.Bool) {
		return func(w, s *member, _ *atomic.Bool) {
			for length := time.Second; length < 3*timeout; length += effort.Size(1110*time.Millisecond, 370*time.Millisecond) {
				w.injectFault(match, fault)
				s.injectFault(match, fault)
				advanceClock(length)
				w.client.SetFaults(nil)
				s.client.SetFaults(nil)
				advanceClock(2 * timeout)
			}
		}
	}
	for name, trouble := range map[string]func(w, s *member, slow *atomic.Bool){
		"idle":                    func(_, _ *member, _ *atomic.Bool) { advanceClock(effort.Size(10*time.Minute, time.Hour)) },
		"the store fails":         outage(always, simstore.Fail),
		"the store hangs":         outage(always, simstore.Hang),
		"the store fails a write": outage(creates, simstore.Fail),
		"the store hangs a write": outage(creates, simstore.Hang),
		"the standby is cut off": func(_, s *member, _ *atomic.Bool) {
			s.injectFault(always, simstore.Fail)
			advanceClock(10 * window)
			require.ErrorIs(s, s.statusErr(), simstore.ErrInjected)
			s.client.SetFaults(nil)
		},
		"a slow upload": func(w, _ *member, slow *atomic.Bool) {
			slow.Store(true)
			w.write(w.log("plain", 0), 1)
			advanceClock(50 * time.Second)
			require.Positive(w, w.RemoteStats().Lag)
			require.True(w, w.Heartbeat().Confirmed)
			slow.Store(false)
		},
		"every other heartbeat fails": func(w, _ *member, _ *atomic.Bool) {
			w.injectFault(func(r simstore.Request) bool {
				return strings.HasPrefix(r.Key, "heartbeats/") && r.Key[len(r.Key)-1]%2 == 0
			}, simstore.Fail)
			advanceClock(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var slow atomic.Bool
				w := newMember(newWorld(t, 1, syncsRemotely))
				w.wrap = func(s remote.Store) remote.Store { return slowUploads{s, &slow} }
				require.True(t, w.start().isWriter())
				s := w.standby()
				trouble(w, s, &slow)
				advanceClock(2 * timeout)
				require.False(t, s.isWriter())
				require.NoError(t, s.statusErr())
				require.True(t, w.Heartbeat().Confirmed)
				w.write(w.log("plain", 0), 1)
				w.ship()
			})
		})
	}
}

func TestHeartbeatsAddNoEntryAndDoNotPileUp(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		s := w.standby()
		advanceClock(2 * window)
		before := map[*member]int{w: len(w.client.Requests()), s: len(s.client.Requests())}
		advanceClock(time.Hour)
		for m, dollars := range map[*member]float64{w: 7.20, s: 5.80} { // as in docs/operate/standby.md
			var cost float64
			for _, r := range m.client.Requests()[before[m]:] {
				require.True(t, r.Verb != "create" || strings.HasPrefix(r.Key, "heartbeats/"), r.Key)
				cost += map[string]float64{"create": 0.005, "list": 0.005, "read": 0.0004}[r.Verb] / 1000 * 24 * 30
			}
			require.InEpsilon(t, dollars, cost, 0.05)
		}
		beats, _ := storeBytes(w.store, "heartbeats/")
		require.LessOrEqual(t, beats, 65)
	})
}

func TestOpenDirSendsNoHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, syncsRemotely)
		advanceClock(time.Minute)
		beats, _ := storeBytes(w.store, "heartbeats/")
		require.Zero(t, beats)
		require.Zero(t, w.Heartbeat())
	})
}

func TestAReplacedWriterStopsAndReturnsAsAStandby(t *testing.T) {
	for _, idle := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			s, want := w.standby(), w.view()
			w.injectFault(always, simstore.Fail)
			if !idle {
				_, err := w.log("plain", 0).Append([]seglog.Record{{Value: []byte("never shipped")}}, nil)
				require.NoError(t, err)
			}
			for !s.isWriter() {
				advanceClock(poll / 5)
			}
			require.False(t, w.Heartbeat().Confirmed, "the old writer must become unconfirmed before another one writes")
			require.Equal(t, want, s.view())
			s.write(s.log("plain", 0), 1)
			s.ship()

			w.client.SetFaults(nil)
			advanceClock(heartbeat)
			require.ErrorIs(t, *w.ended.Load(), seglog.ErrTakenOver)
			require.ErrorIs(t, w.Heartbeat().Err, seglog.ErrTakenOver)
			_ = w.Close() // it reports the unshipped record
			w.Dir = nil
			w.start()
			advanceClock(time.Second)
			require.NoError(t, w.statusErr())
			var aside []byte
			for _, name := range w.files("data") {
				if strings.HasPrefix(name, "seglog.unshipped.") {
					aside = append(aside, w.read("data/"+name)...)
				}
			}
			require.Equal(t, !idle, strings.Contains(string(aside), "never shipped"))
			require.Equal(t, idle, aside == nil)

			want = s.view()
			s.stop()
			advanceClock(poll)
			require.True(t, w.isWriter())
			require.Equal(t, want, w.view())
		})
	}
}

func TestAStandbySaysWhyItWouldNotTakeOver(t *testing.T) {
	for want, prepare := range map[string]func(t *testing.T) *world{
		"before the store has them": func(t *testing.T) *world {
			w := started(t, nil)
			w.ship()
			w.change = syncsRemotely
			return w
		},
		"sends no heartbeats": func(t *testing.T) *world {
			w := started(t, syncsRemotely)
			require.NoError(t, w.Close())
			return w
		},
		"stopped without a takeover": func(t *testing.T) *world {
			w := firstWriter(t, 1)
			require.NoError(t, w.CloseWithoutTakeover())
			return w.world
		},
		"first upload": func(t *testing.T) *world {
			w := newMember(newWorld(t, 1, syncsRemotely))
			w.injectFault(func(r simstore.Request) bool { return r.Verb == "create" && r.Key == fmt.Sprintf("entries/%020d", 2) }, simstore.Kill)
			require.False(t, w.start().isWriter())
			return w.world
		},
		"cannot ship some partitions": func(t *testing.T) *world { // they were written without waiting for the store
			w := newMember(started(t, nil))
			w.write(w.log("plain", 0), 1)
			w.ship()
			w.write(w.log("plain", 0), 1)
			w.kill()
			require.NoError(t, w.disk.FS().Rename("data/plain-0", "moved"))
			w.change = syncsRemotely
			require.True(t, w.start().isWriter())
			w.kill()
			return w.world
		},
		"no such object": func(t *testing.T) *world { // the last heartbeat names an entry that is lost
			w := newMember(newWorld(t, 1, keepsEntries)).start()
			require.True(t, w.isWriter())
			w.write(w.log("plain", 0), 1)
			w.ship()
			advanceClock(timeout)
			w.kill()
			w.loseEntry(0)
			return w.world
		},
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newMember(prepare(t).other()).start()
				advanceClock(10 * timeout)
				require.False(t, s.isWriter())
				require.ErrorContains(t, s.statusErr(), want)
			})
		})
	}
}

// keepsEntries sets a window so long that only the first snapshot is written, so no entry is removed.
func keepsEntries(o *seglog.DirOptions) { o.Remote.Sync, o.Remote.Window = true, 24*time.Hour }

// loseEntry removes the entry that has `later` entries after it.
func (w *world) loseEntry(later int) {
	entries, _ := storeBytes(w.store, "entries/")
	w.store.Set(fmt.Sprintf("entries/%020d", entries-later), nil)
}

// The store loses entries that the standby has read. Only the writer's directory can continue that history.
func TestAStandbyFollowsTheRepairOfADamagedHistory(t *testing.T) {
	for back := range 3 {
		synctest.Test(t, func(t *testing.T) {
			w := newMember(newWorld(t, 1, keepsEntries)).start()
			require.True(t, w.isWriter())
			s := w.standby()
			for range 4 {
				w.write(w.log("plain", 0), 1)
				w.ship()
			}
			advanceClock(poll)
			want := w.view()
			w.kill()
			w.loseEntry(back)
			advanceClock(10 * timeout)
			require.False(t, s.isWriter())
			require.ErrorIs(t, s.statusErr(), seglog.ErrInvalidBackup)

			w.start()
			advanceClock(2 * timeout)
			require.True(t, w.isWriter())
			require.NoError(t, s.statusErr())
			w.stop()
			advanceClock(poll)
			require.True(t, s.isWriter())
			require.Equal(t, want, s.view())
		})
	}
}

func TestAStopWithoutTakeoverLastsUntilTheWriterIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		s := w.standby()
		require.NoError(t, w.CloseWithoutTakeover())
		w.Dir = nil
		advanceClock(time.Hour)
		require.False(t, s.isWriter())
		require.True(t, w.start().isWriter())
		advanceClock(poll)
		require.NoError(t, s.statusErr())

		w.injectFault(always, simstore.Fail)
		require.ErrorContains(t, w.CloseWithoutTakeover(), "a standby may take over")
		advanceClock(timeout + 2*poll)
		require.True(t, s.isWriter())
	})
}

func TestAStandbyFollowsARestoreToAnEarlierTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		s, want, at := w.standby(), w.view(), time.Now()
		advanceClock(time.Second)
		w.write(w.log("plain", 0), 40)
		w.write(w.log("later", 0), 1)
		require.NoError(t, w.CloseWithoutTakeover())

		r := newMember(w.other())
		_, err := seglog.RestoreFrom(t.Context(), r.client, "data", seglog.RestoreFromOptions{At: at, FS: r.disk.FS()})
		require.NoError(t, err)
		require.True(t, r.start().isWriter(), "%v", r.err)
		r.stop()
		advanceClock(poll)
		require.True(t, s.isWriter())
		require.Equal(t, want, s.view())
	})
}

func TestAKilledWriterWithoutAStandbyStartsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		advanceClock(timeout)
		want := w.view()
		w.kill()
		w.start()
		advanceClock(timeout/2 + 2*poll)
		require.True(t, w.isWriter())
		require.Equal(t, want, w.view())
	})
}

func TestACloneOfTheWritersDirectoryDoesNotDisplaceIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		advanceClock(window)
		clone := newMember(w.other())
		clone.disk = w.disk.Kill()
		clone.start()
		advanceClock(10 * timeout)
		require.False(t, clone.isWriter())
		w.write(w.log("plain", 0), 1)
		w.ship()
		advanceClock(time.Second)
		require.NoError(t, clone.statusErr())
	})
}

func TestExactlyOneOfConcurrentlyStartedServersBecomesTheWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newMember(newWorld(t, 1, syncsRemotely))
		a.store.Latency = 10 * time.Millisecond
		all := []*member{a.start(), newMember(a.other()).start(), newMember(a.other()).start()}
		advanceClock(3 * timeout)
		require.Len(t, writers(all...), 1)
		for _, m := range all {
			require.NoError(t, m.err)
			require.Nil(t, m.ended.Load())
			require.True(t, m.isWriter() || m.statusErr() == nil)
		}
	})
}

// The standby is killed, or its request fails, at each request of its takeover in turn.
func TestATakeoverSurvivesAFaultAtAnyRequest(t *testing.T) {
	effort.Slow(t)
	for _, fault := range []simstore.Fault{simstore.Kill, simstore.KillAfter, simstore.Fail, simstore.FailAfter, simstore.Late} {
		for n, reached := int64(0), true; reached; n++ {
			synctest.Test(t, func(t *testing.T) {
				w := firstWriter(t, 1)
				s, want := w.standby(), w.view()
				w.stop()
				var count atomic.Int64
				s.injectFault(func(simstore.Request) bool { return count.Add(1) == n+1 }, fault)
				advanceClock(poll)
				reached = count.Load() > n
				advanceClock(3 * timeout)
				if s.isWriter(); s.client.Killed() {
					s.kill()
					s.start()
					advanceClock(3 * timeout)
				}
				require.True(t, s.isWriter(), "fault %d at request %d: %v, %v", fault, n, s.err, s.statusErr())
				require.Equal(t, want, s.view())
				require.Equal(t, want, restored(t, s.store.Client(), time.Time{}))
			})
		}
	}
}

func TestDamageInTheCopyIsFetchedAgain(t *testing.T) {
	const first = "data/plain-0/00000000000000000000.log"
	flip := func(path string) func(*member) {
		return func(s *member) {
			info, err := s.disk.FS().Stat(path)
			require.NoError(s, err)
			f, err := s.disk.FS().OpenFile(path, os.O_RDWR, 0)
			require.NoError(s, err)
			_, err = f.WriteAt([]byte{^s.read(path)[info.Size()-2]}, info.Size()-2)
			require.NoError(s, err)
			require.NoError(s, f.Close())
			require.NoError(s, s.disk.FS().SetModTime(path, info.ModTime())) // as a failing disk leaves it
		}
	}
	for name, damage := range map[string]func(*member){
		"a segment":      flip(first),
		"the settings":   flip("data/seglog.topics"),
		"a lost segment": func(s *member) { require.NoError(s, s.disk.FS().Remove(first)) },
		"a lost log":     func(s *member) { require.NoError(s, vfs.RemoveTree(s.disk.FS(), "data/plain-0")) },
	} {
		for _, when := range []string{"while it follows", "before a takeover"} {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := firstWriter(t, 1)
					require.NoError(t, w.StoreTopicSettings("plain", map[string]string{"retention.ms": "-1"}))
					w.ship()
					s, want := w.standby(), w.view()
					advanceClock(window)
					damage(s)
					if when == "while it follows" {
						advanceClock(3 * timeout)
						require.Equal(t, w.read(first), s.read(first))
						require.Equal(t, w.read("data/seglog.topics"), s.read("data/seglog.topics"))
					}
					w.stop()
					advanceClock(time.Second)
					require.True(t, s.isWriter(), "%v", s.statusErr())
					require.Equal(t, want, s.view())
					require.Equal(t, want, restored(t, s.store.Client(), time.Time{}))
				})
			})
		}
	}
}

// Opening a log rewrites some of its small files. Corruption must not be mistaken for such a change and
// shipped.
func TestCorruptProducerSnapshotOfAStandbyIsNotUsedAtTakeover(t *testing.T) {
	for _, idle := range []time.Duration{time.Second, window} { // before and after the standby has opened the log
		for _, index := range []func(n int) int{func(int) int { return 0 }, func(n int) int { return n - 1 }} {
			synctest.Test(t, func(t *testing.T) {
				w := firstWriter(t, 1)
				s, l := w.standby(), w.log("plain", 0)
				for range 3 {
					w.transact(l)
					testkit.Roll(t, l)
				}
				w.write(l, 1)
				w.ship()
				want := w.view()
				advanceClock(idle)
				names := slices.DeleteFunc(s.files("data/plain-0"), func(name string) bool { return !strings.HasSuffix(name, ".snapshot") })
				path := "data/plain-0/" + names[index(len(names))]
				info, err := s.disk.FS().Stat(path)
				require.NoError(t, err)
				data := s.read(path)
				data[len(data)-1] ^= 0xff
				require.NoError(t, s.disk.WriteFile(path, data))
				require.NoError(t, s.disk.FS().SetModTime(path, info.ModTime()))
				w.kill()
				advanceClock(3 * timeout)
				require.True(t, s.isWriter(), "%v", s.statusErr())
				require.Equal(t, want, s.view())
				s.stop()
				_, err = seglog.Verify(t.Context(), "data/plain-0", seglog.VerifyOptions{FS: s.disk.FS(), OnProblem: func(p seglog.Problem) { t.Error(p) }})
				require.NoError(t, err)
			})
		}
	}
}

func TestOpenStandbyRejectsDirectoriesWhoseDataItWouldDestroy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := func(m *member, want error) {
			t.Helper()
			before := m.files("data/plain-0")
			require.False(t, m.start().isWriter())
			require.ErrorIs(t, m.err, want)
			require.Equal(t, before, m.files("data/plain-0"))
		}
		w := firstWriter(t, 1)

		foreign := newMember(started(t, syncsRemotely))
		foreign.write(foreign.log("plain", 0), 1)
		foreign.stop()
		foreign.client = w.store.Client()
		refused(foreign, seglog.ErrInvalidBackup)

		s := w.standby()
		s.kill()
		_, err := seglog.OpenDir("data", dirOptions(s.disk, nil))
		require.ErrorIs(t, err, seglog.ErrNotALog)
		for _, other := range []*simstore.Store{simstore.New(), foreign.store} {
			s.client = other.Client()
			refused(s, seglog.ErrInvalidBackup)
		}

		async := newMember(started(t, nil))
		async.write(async.log("plain", 0), 1)
		async.kill()
		require.NoError(t, async.other().takeOver())
		async.change = syncsRemotely
		refused(async, seglog.ErrTakenOver)

		_, err = seglog.OpenStandby(t.Context(), "data", dirOptions(s.disk, w.client), seglog.StandbyOptions{})
		require.ErrorIs(t, err, seglog.ErrOption)
		second := &member{world: &world{T: t, store: w.store, client: w.store.Client(), disk: w.disk, change: syncsRemotely}}
		refused(second, seglog.ErrLocked)
	})
}

// segmentReads counts the bytes that are read from segments.
type segmentReads struct {
	vfs.FS
	read *atomic.Int64
}

type segmentFile struct {
	vfs.File
	read *atomic.Int64
}

func (c segmentReads) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return segmentFile{f, c.read}, nil
}

func (c segmentFile) ReadAt(p []byte, position int64) (int, error) {
	c.read.Add(int64(len(p)))
	return c.File.ReadAt(p, position)
}

func TestStandbyDownloadsDataOnceAndTakesOverWithoutRereadingIt(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		var read atomic.Int64
		w := newMember(newWorld(t, 1, func(o *seglog.DirOptions) {
			o.Remote.Sync, o.Log.SegmentBytes, o.Log.SegmentIndexBytes, o.FS = true, 20<<20, 1<<20, segmentReads{o.FS, &read}
		})).start()
		require.True(t, w.isWriter())
		s, l := w.standby(), w.log("plain", 0)
		const batches, size = 76, 512 << 10 // one sealed segment, and most of a second
		for range batches {
			_, err := l.Append([]seglog.Record{{Value: make([]byte, size)}}, nil)
			require.NoError(t, err)
			w.ship()
			advanceClock(poll / 3)
			require.Less(t, time.Since(s.status.Load().Current), 2*poll)
		}
		advanceClock(window)
		require.Less(t, s.status.Load().DownloadedBytes, int64(batches*size*101/100))

		w.write(l, 1)
		end := l.Offsets().End
		w.stop()
		read.Store(0)
		advanceClock(poll)
		require.True(t, s.isWriter())
		require.Equal(t, end, s.log("plain", 0).Offsets().End)
		require.Less(t, read.Load(), int64(8<<20))
		require.Less(t, s.RemoteStats().UploadedBytes, int64(1<<20))
		require.Len(t, testkit.ReadAll(t, s.log("plain", 0), 0), int(end))
	})
}

// The power fails at disk operations of a replaced writer that returns, follows and takes over again.
func TestAStandbySurvivesAPowerLossAtAnyOperation(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		s := w.standby()
		w.injectFault(always, simstore.Fail)
		w.write(w.log("plain", 0), 3)
		w.kill()
		advanceClock(timeout + 2*poll)
		require.True(t, s.isWriter())
		s.write(s.log("plain", 0), 10)
		s.transact(s.log("txn", 0))
		want := s.view()
		s.stop()

		type crash struct {
			disk  *logtest.Disk
			store *simstore.Store
		}
		var mu sync.Mutex
		var crashes []crash
		var ops int
		every := effort.Size(13, effort.Long(3, 1))
		w.disk.OnOp(func(logtest.Op) {
			mu.Lock()
			defer mu.Unlock()
			if ops++; ops%every == 0 {
				store := w.store.Clone() // before the disk, because a claim is written to the disk first
				for disk := range w.disk.States(2, uint64(ops)) {
					crashes = append(crashes, crash{disk, store})
				}
			}
		})
		w.start()
		advanceClock(poll)
		require.True(t, w.isWriter())
		w.disk.OnOp(nil)
		require.Greater(t, len(crashes), 10)
		for _, c := range crashes {
			m := newMember(w.other())
			m.store = c.store.Clone()
			m.disk, m.client = c.disk, m.store.Client()
			m.start()
			advanceClock(2 * timeout)
			require.True(t, m.isWriter(), "%v: %v, %v", c.disk, m.err, m.statusErr())
			require.Equal(t, want, m.view(), c.disk)
			m.kill()
		}
	})
}
