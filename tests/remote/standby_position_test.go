package remote_test

import (
	"archive/zip"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
)

// rollBackStore replaces all objects of the store with the given ones.
func (w *world) rollBackStore(objects map[string][]byte) {
	for key := range w.store.Objects() {
		w.store.Set(key, nil)
	}
	for key, data := range objects {
		w.store.Set(key, data)
	}
}

// inspect reads the directory without a store, and changes nothing.
func (m *member) inspect() view {
	opts := dirOptions(m.disk, nil)
	opts.ReadOnly = true
	return viewWith(m.T, "data", opts)
}

func (m *member) promote(dropTiered bool) seglog.Promotion {
	p, err := seglog.Promote(m.Context(), "data", seglog.PromoteOptions{FS: m.disk.FS(), DropTiered: dropTiered})
	require.NoError(m, err)
	require.Empty(m, p.Damaged)
	return p
}

func (m *member) setAside() []string {
	return slices.DeleteFunc(m.files("data"), func(name string) bool { return !strings.HasPrefix(name, "seglog.unshipped.") })
}

// killedPair returns a killed writer, its running standby, their records, and an earlier snapshot of their store.
func killedPair(t *testing.T) (w, s *member, want view, earlier map[string][]byte) {
	w = newMember(newWorld(t, 1, keepsEntries)).start()
	require.True(t, w.isWriter())
	w.write(w.log("plain", 0), 5)
	w.ship()
	s = w.standby()
	earlier = w.store.Objects()
	for range 5 {
		w.write(w.log("plain", 0), 1)
		w.ship()
	}
	advanceClock(poll)
	want = w.view()
	w.kill()
	return w, s, want, earlier
}

// forkHistory lets a new directory write to the store until it has reused the numbers of the lost
// entries.
func (m *member) forkHistory() {
	c := newMember(m.other()).start()
	advanceClock(2 * timeout)
	require.True(m, c.isWriter())
	for range 10 {
		c.write(c.log("plain", 0), 1)
		c.ship()
	}
	c.stop()
}

func TestStandbyKeepsItsRecordsWhenTheStoreIsRolledBack(t *testing.T) {
	for name, lose := range map[string]func(w *member, earlier map[string][]byte){
		"the newest entry is lost": func(w *member, _ map[string][]byte) { w.loseEntry(0) },
		"the store is rolled back": (*member).rollBackStore,
		"the store is empty":       func(w *member, _ map[string][]byte) { w.rollBackStore(nil) },
		"another writer has continued": func(w *member, earlier map[string][]byte) {
			w.rollBackStore(earlier)
			w.forkHistory()
		},
		"another history has begun": func(w *member, _ map[string][]byte) {
			w.rollBackStore(nil)
			w.forkHistory()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, s, want, earlier := killedPair(t)
				lose(w, earlier)
				advanceClock(3 * timeout)
				require.False(t, s.isWriter())
				require.ErrorContains(t, s.statusErr(), "logtool promote")
				_, err := seglog.Promote(t.Context(), "data", seglog.PromoteOptions{FS: s.disk.FS()})
				require.ErrorIs(t, err, seglog.ErrLocked)
				s.kill()

				objects := s.store.Objects()
				require.ErrorContains(t, s.takeOver(), "logtool promote")
				_, err = seglog.RestoreFrom(t.Context(), s.client, "data", seglog.RestoreFromOptions{FS: s.disk.FS()})
				require.ErrorIs(t, err, seglog.ErrInvalidBackup)
				s.start()
				advanceClock(3 * timeout)
				require.False(t, s.isWriter())
				s.kill()
				require.Equal(t, objects, s.store.Objects())
				require.Equal(t, want, s.inspect())

				require.True(t, s.promote(false).Whole)
				if name == "another history has begun" {
					s.rollBackStore(nil)
				}
				require.NoError(t, s.takeOver())
				require.Equal(t, want, s.view())
				require.Equal(t, want, restored(t, s.store.Client(), time.Time{}))
			})
		})
	}
}

func TestAStandbyFollowsAWriterThatShipsTheLostEntriesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s, want, earlier := killedPair(t)
		w.rollBackStore(earlier)
		advanceClock(3 * timeout)
		w.start()
		advanceClock(3 * timeout)
		require.True(t, w.isWriter())
		require.NoError(t, s.statusErr())
		w.stop()
		advanceClock(poll)
		require.True(t, s.isWriter())
		require.Equal(t, want, s.view())
	})
}

func TestAFormerWriterKeepsWhatTheStoreHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s, want, earlier := killedPair(t)
		s.kill()
		w.rollBackStore(earlier)
		w.forkHistory()
		w.start()
		advanceClock(3 * timeout)
		require.ErrorContains(t, w.statusErr(), "a writer has gone on without it")
		w.kill()
		require.Equal(t, want, viewAt(t, w.disk, "data"))
	})
}

// The store vanishes after any change, also between an entry's header and its bytes.
func TestACopyCanBeReadAndPromotedWithoutItsStore(t *testing.T) {
	for seed := range level.Seeds(effort.Size(4, 30)) {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, seed)
			s := w.standby()
			for range 12 {
				w.step()
				w.ship()
				advanceClock(poll + time.Duration(w.rand.IntN(2))*timeout)
				require.Equal(t, w.view(), s.inspect(), "seed %d", seed)
			}
			want := w.view()
			if seed%2 == 0 {
				s.injectFault(always, simstore.Fail)
				w.step()
				w.step()
				w.write(w.log("lost", 0), 60)
				advanceClock(2 * window) // the clean-up removes the entries
				s.injectFault(func(r simstore.Request) bool { return strings.HasPrefix(r.Key, "segments/lost") }, simstore.Fail)
				advanceClock(2 * timeout)
				s.cancel()
				require.False(t, s.isWriter())
			}
			s.kill()
			require.True(t, s.promote(false).Whole)
			s.store = simstore.New()
			s.client = s.store.Client()
			require.True(t, s.start().isWriter(), "%v", s.err)
			require.Equal(t, want, s.view(), "seed %d", seed)
		})
	}
}

func TestAPromotionKeepsOrDropsTheTieredSegments(t *testing.T) {
	for _, drop := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			s, l := w.standby(), w.tieredLog("cold", 0)
			w.write(l, 20)
			testkit.Roll(t, l)
			local := l.Offsets().End
			w.write(l, 1)
			advanceClock(window)
			want := w.view()["cold-0"].Records
			w.kill()
			s.kill()
			require.Equal(t, []string{"cold-0"}, s.promote(drop).Tiered)
			if drop {
				require.Equal(t, want[local:], viewAt(t, s.disk, "data")["cold-0"].Records)
			} else {
				_, err := seglog.Promote(t.Context(), "data", seglog.PromoteOptions{FS: s.disk.FS(), DropTiered: true})
				require.ErrorContains(t, err, "already promoted")
				require.NoError(t, s.takeOver())
				require.Equal(t, want, s.view()["cold-0"].Records)
			}
		})
	}
}

func TestAFormerWriterDoesNotBecomeASecondWriter(t *testing.T) {
	for name, diverge := range map[string]func(w *member){
		"another store": func(w *member) {
			w.change = func(o *seglog.DirOptions) {
				o.Remote = seglog.RemoteOptions{Store: mistyped{simstore.New().Client()}, Sync: true}
			}
			require.False(w, w.start().isWriter())
			require.ErrorContains(w, w.err, "check the store's URL")
			require.NoError(w, w.open()) // not as a standby
			w.write(w.log("plain", 0), 1)
			w.stop()
		},
		"no store": func(w *member) {
			w.change = func(o *seglog.DirOptions) { o.Remote = seglog.RemoteOptions{} }
			require.NoError(w, w.open())
			w.write(w.log("new", 0), 1)
			w.stop()
		},
		"one log": func(w *member) {
			l, err := seglog.Open("data/plain-0", seglog.Options{FS: w.disk.FS(), SegmentIndexBytes: 1024})
			require.NoError(w, err)
			w.write(l, 1)
			require.NoError(w, l.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := firstWriter(t, 1)
				s := w.standby()
				_, err := seglog.Open("data/plain-0", seglog.Options{FS: s.disk.FS()})
				require.ErrorContains(t, err, "standby's copy")
				w.stop()
				advanceClock(poll)
				diverge(w)
				want := w.inspect()
				w.change = syncsRemotely
				require.False(t, w.start().isWriter())
				require.ErrorContains(t, w.err, "may have the only copy")
				require.Equal(t, want, w.inspect())
			})
		})
	}
}

type mistyped struct{ *simstore.Client }

func (mistyped) String() string { return "sim://stoer" }

func TestAFormerWriterKeepsNothingOfADeletedTopic(t *testing.T) {
	for _, again := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			w.write(w.log("kept", 0), 1)
			s := w.standby()
			w.kill()
			advanceClock(2 * timeout)
			require.True(t, s.isWriter())
			require.NoError(t, s.DeletePartition("plain", 0))
			if again {
				s.write(s.log("plain", 0), 1)
			}
			s.write(s.log("kept", 0), 40) // merging joins these bytes with the former writer's
			advanceClock(window)
			w.start()
			advanceClock(time.Second)
			require.NoError(t, w.statusErr())
			require.Empty(t, w.setAside())
			require.Equal(t, s.view(), w.inspect())
		})
	}
}

func TestStandbyPreservesUnrelatedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		w.write(w.log("deleted", 0), 1)
		s := newMember(w.other())
		put := func(m *member, name, text string) {
			require.NoError(t, m.disk.FS().MkdirAll(path.Dir("data/"+name), 0o755))
			require.NoError(t, m.disk.WriteFile("data/"+name, []byte(text)))
		}
		put(s, "tls/key.pem", "the standby's")
		put(s, "users.json", "the standby's")
		put(w, "users.json", "the writer's")
		w.stop()
		require.True(t, s.start().isWriter(), "%v", s.err)
		require.Equal(t, "the standby's", string(s.read("data/tls/key.pem")))
		require.Equal(t, "the writer's", string(s.read("data/users.json")))
		require.Equal(t, "the standby's", string(s.read("data/"+s.setAside()[0])))
		require.NoError(t, s.DeletePartition("deleted", 0))
		s.ship()

		names := []string{"tls/key.pem", "notes.txt", "seglog.log", "certs-2026/ca.pem", "plain-0/README", "plain-0/old/x.log"}
		for _, name := range append(names, "deleted-0/README") {
			put(w, name, name)
		}
		w.start()
		advanceClock(timeout)
		put(w, "late", "the standby's")
		put(s, "late", "the writer's")
		advanceClock(timeout)
		require.NoError(t, w.statusErr())
		w.kill()
		_, err := seglog.TakeOver(t.Context(), w.client, "data", seglog.RestoreFromOptions{FS: w.disk.FS()})
		require.NoError(t, err)
		for _, name := range names {
			require.Equal(t, name, string(w.read("data/"+name)))
		}
		require.NotContains(t, w.files("data"), "deleted-0")
		require.Len(t, w.setAside(), 2)
		for _, name := range w.setAside() {
			if strings.HasSuffix(name, ".late") {
				require.Equal(t, "the standby's", string(w.read("data/"+name)))
			} else {
				require.Equal(t, []string{"README"}, w.files("data/"+name))
			}
		}
	})
}

func TestStandbyDoesNotModifySymlinkTargets(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	users := filepath.Join(outside, "users.json")
	require.NoError(t, os.WriteFile(users, []byte("old"), 0o600))
	linkErr := os.Symlink(users, filepath.Join(dir, "users.json"))
	if linkErr == nil {
		_, linkErr = os.Readlink(filepath.Join(dir, "users.json"))
	}
	if linkErr != nil && runtime.GOOS == "windows" {
		t.Skipf("a symbolic link needs a privilege on Windows, and Wine 8 reports success but creates none: %v", linkErr)
	}
	require.NoError(t, linkErr)
	require.NoError(t, os.Symlink(outside, filepath.Join(dir, "tls")))
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		require.NoError(t, w.disk.WriteFile("data/users.json", []byte("old and new")))
		w.stop()
		opts := dirOptions(w.disk, w.store.Client())
		opts.FS = vfs.OS
		opts.Remote.Sync = true
		d, err := seglog.OpenStandby(t.Context(), dir, opts, seglog.StandbyOptions{})
		require.NoError(t, err)
		require.NoError(t, d.Close())
	})
	for name, want := range map[string]string{"users.json": "old and new", "tls/users.json": "old"} {
		got, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}

// memberFromRelease returns a member with a directory and a store from the fixture, which logtool 0.5.0
// wrote with --standby. The directories are "writer" (killed) and "standby". The stores are "store" (50
// records and heartbeats) and "older" (the same store at 40 records).
func memberFromRelease(t *testing.T, dir, store string) *member {
	archive, err := zip.OpenReader("testdata/standby-0.5.0.zip")
	require.NoError(t, err)
	defer archive.Close()
	m := newMember(newWorld(t, 1, keepsEntries))
	for _, f := range archive.File {
		if f.FileInfo().IsDir() {
			continue
		}
		data, err := fs.ReadFile(archive, f.Name)
		require.NoError(t, err)
		switch top, name, _ := strings.Cut(f.Name, "/"); top {
		case store:
			m.store.Set(name, data)
		case dir:
			require.NoError(t, m.disk.FS().MkdirAll(path.Dir("data/"+name), 0o755))
			require.NoError(t, m.disk.WriteFile("data/"+name, data))
		}
	}
	return m
}

func TestWriterAndStandbyOfRelease050KeepWorking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memberFromRelease(t, "standby", "store")
		beats, _ := storeBytes(s.store, "heartbeats/00000000000000000001-")
		require.Positive(t, beats)
		s.start()
		advanceClock(timeout / 2)
		require.False(t, s.isWriter())
		advanceClock(2 * timeout)
		require.True(t, s.isWriter(), "%v, %v", s.err, s.statusErr())
		want := s.view()
		require.Len(t, want["plain-0"].Records, 50)
		beats, _ = storeBytes(s.store, "heartbeats/00000000000000000001-")
		require.Zero(t, beats)

		w := memberFromRelease(t, "writer", "")
		w.store, w.client = s.store, s.store.Client()
		require.False(t, w.start().isWriter())
		s.stop()
		advanceClock(poll)
		require.True(t, w.isWriter(), "%v, %v", w.err, w.statusErr())
		require.Equal(t, want, w.view())
		require.Empty(t, w.setAside())

		fresh := memberFromRelease(t, "", "store") // only a heartbeat names the lost entry
		fresh.loseEntry(0)
		fresh.start()
		advanceClock(3 * timeout)
		require.ErrorContains(t, fresh.statusErr(), "no such object")
	})
}

func TestStandbyOfRelease050KeepsItsRecordsAfterAStoreRollback(t *testing.T) {
	for _, store := range []string{"older", ""} {
		synctest.Test(t, func(t *testing.T) {
			s := memberFromRelease(t, "standby", store).start()
			advanceClock(3 * timeout)
			require.False(t, s.isWriter())
			s.kill()
			require.ErrorContains(t, s.takeOver(), "logtool promote")
			require.Len(t, s.inspect()["plain-0"].Records, 50)
			s.promote(false)
			require.Len(t, viewAt(t, s.disk, "data")["plain-0"].Records, 50)
		})
	}
}
