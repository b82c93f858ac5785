package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// put appends KEY=VALUE, or a tombstone for KEY.
func put(t *testing.T, log *seglog.Log, opts *seglog.AppendOptions, pairs ...string) {
	t.Helper()
	for _, pair := range pairs {
		key, value, has := strings.Cut(pair, "=")
		r := seglog.Record{Key: []byte(key)}
		if has {
			r.Value = []byte(value)
		}
		mustAppend(t, log, opts, r)
	}
}

func compactedLog(t *testing.T) *seglog.Log {
	return testkit.OpenLog(t, filepath.Join(t.TempDir(), "users-0"), seglog.Options{Sync: seglog.SyncNever, CleanupPolicy: seglog.CleanupCompact})
}

func TestLatestPrintsTheCommittedValueOfEachKey(t *testing.T) {
	t.Parallel()
	in := func(id int64) *seglog.AppendOptions {
		return &seglog.AppendOptions{Producer: &seglog.Producer{ID: id, Transactional: true}}
	}
	data, log := writeHours(t, func(log *seglog.Log) {
		put(t, log, nil, "ann=old", "bob=old", "cy=old", "dan=old", "=empty key", "eve=", "ann=new", "bob")
		mustAppend(t, log, nil, seglog.Record{Value: []byte("no key")})
		put(t, log, in(1), "cy")
		_, err := log.AbortTransaction(1, nil)
		require.NoError(t, err)
		put(t, log, in(2), "dan=open")
		put(t, log, in(3), "fay=new")
		_, err = log.EndTransaction(seglog.Producer{ID: 3}, seglog.Commit, nil)
		require.NoError(t, err)
	})
	for _, path := range []string{log, startConsole(t, "serve", data).broker() + "/hours"} {
		latest := func(args ...string) result {
			return run(t, append([]string{"cat", path, "--latest", "--format", "%k=%v,"}, args...)...)
		}
		got := latest()
		require.Zero(t, got.status, got.stderr)
		require.Equal(t, "cy=old,dan=old,=empty key,eve=,ann=new,fay=new,", got.stdout)
		require.Contains(t, got.stderr, "1 record has no key")
		require.Contains(t, got.stderr, "a transaction is open from offset 11 on")
		require.Equal(t, "cy=old,dan=old,", latest("--value-match", "old").stdout)
		require.Equal(t, "ann=new,", latest("--from", "6", "-n", "1").stdout)
		require.Equal(t, "ann=new,", latest("--from", "@2026-01-01", "--key", "ann").stdout)
		require.Equal(t, 4, latest("--key", "bob").status)
		for _, flag := range []string{"--follow", "--reverse", "--last", "--group=g", "--uncommitted", "--control", "--to=3"} {
			got := latest(flag)
			require.Equal(t, 2, got.status, flag)
			require.Contains(t, got.stderr, "--latest cannot be combined with "+strings.Split(flag, "=")[0])
		}
	}
	require.Contains(t, run(t, "cat", testkit.SegmentFile(log, 0, ".log"), "--latest").stderr, "needs a whole partition")
}

func TestLatestReadsAStoreLikeItsDirectory(t *testing.T) {
	t.Parallel()
	d := newTieredDir(t, "")
	want := succeeds(t, "cat", d.model, "--topic", "orders", "--latest", "-o", "json")
	require.NotEmpty(t, want)
	require.Equal(t, want, succeeds(t, "cat", d.url, "--topic", "orders", "--latest", "-o", "json"))
	require.Equal(t, want, succeeds(t, "cat", d.data, "--remote", d.url, "--topic", "orders", "--latest", "-o", "json"))
}

func TestLatestSaysThatDamageMayHideNewerValues(t *testing.T) {
	t.Parallel()
	for _, lose := range []bool{false, true} {
		log := compactedLog(t)
		for _, pair := range []string{"ann=old", "ann=new", "bob=new"} {
			put(t, log, nil, pair)
			testkit.Roll(t, log)
		}
		require.NoError(t, log.Close())
		file := testkit.SegmentFile(log.Dir(), 1, ".log")
		damaged := testkit.ReadFile(t, file)
		damaged[len(damaged)-2] ^= 1
		require.NoError(t, os.WriteFile(file, damaged, 0o644))
		if lose {
			require.NoError(t, os.Remove(file))
		}
		got := run(t, "cat", log.Dir(), "--latest", "--quiet")
		require.Equal(t, 3, got.status, got.stderr)
		require.Equal(t, "old\nnew\n", got.stdout)
		require.Contains(t, got.stderr, "printed values may be outdated")
		require.Equal(t, 2, strings.Count(got.stderr, "logtool: "), got.stderr)
		require.Contains(t, run(t, "cat", log.Dir(), "--latest", "-n", "1").stderr, "printed values may be outdated")
	}
}

// changingFS calls change before it opens a .log file for the nth time.
type changingFS struct {
	vfs.FS
	left   atomic.Int64
	change func()
}

func (c *changingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if strings.HasSuffix(name, ".log") && c.left.Add(-1) == 0 {
		c.change()
	}
	return c.FS.OpenFile(name, flag, perm)
}

func TestLatestLosesNoKeyToAChangeWhileItReads(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *seglog.Log){
		"compaction": func(t *testing.T, log *seglog.Log) {
			put(t, log, nil, "k1=new", "k4=new")
			_, err := log.Compact(t.Context(), &seglog.CompactOptions{Active: true, DeleteRetention: -1})
			require.NoError(t, err)
		},
		"erasure": func(t *testing.T, log *seglog.Log) {
			_, err := log.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("k3")}})
			require.NoError(t, err)
		},
	} {
		for n, changed := int64(1), true; changed; n++ {
			log := compactedLog(t)
			for i := range 5 {
				put(t, log, nil, fmt.Sprintf("k%d=old", i))
				testkit.Roll(t, log)
			}
			put(t, log, nil, "k0")
			changed = false
			fsys := &changingFS{FS: vfs.OS, change: func() { change(t, log); changed = true }}
			fsys.left.Store(n)
			got := runIn(t, app.Env{FS: fsys}, "cat", log.Dir(), "--latest", "--format", "%k ")
			require.Zero(t, got.status, "%s at %d: %s", name, n, got.stderr)
			keys := slices.Sorted(strings.FieldsSeq(got.stdout))
			if name == "erasure" && !slices.Contains(keys, "k3") {
				require.Equal(t, []string{"k1", "k2", "k4"}, keys, n)
			} else {
				require.Equal(t, []string{"k1", "k2", "k3", "k4"}, keys, "%s at %d", name, n)
			}
			require.True(t, changed || n > 5, "each segment is opened")
			require.NoError(t, log.Close())
		}
	}
}

func TestAFollowerSaysWhatItHasMissed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*testing.T, *seglog.Log)
		says   string
	}{
		"retention": {func(t *testing.T, log *seglog.Log) {
			put(t, log, nil, "cy=1")
			require.NoError(t, log.DeleteBefore(3))
		}, "were deleted before they could be shown"},
		"tombstone": {func(t *testing.T, log *seglog.Log) {
			put(t, log, nil, "bob")
			_, err := log.Compact(t.Context(), &seglog.CompactOptions{Active: true, DeleteRetention: -1})
			require.NoError(t, err)
		}, "has expired before it could be shown"},
		"erasure": {func(t *testing.T, log *seglog.Log) {
			_, err := log.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("ann")}})
			require.NoError(t, err)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			log := testkit.OpenLog(t, filepath.Join(t.TempDir(), "users-0"), seglog.Options{Sync: seglog.SyncNever, CleanupPolicy: seglog.CleanupCompactDelete})
			put(t, log, nil, "ann=1", "bob=1")
			b := startConsole(t, "console", log.Dir())
			link := b.followLink("/topics/users?follow=on")
			f := follow(t, log.Dir(), "-n", "3")
			_, err := f.output.Read(make([]byte, 1)) // it now waits in its write
			require.NoError(t, err)
			c.change(t, log)
			put(t, log, nil, "dan=last")
			require.Equal(t, []string{"", "1", "last"}, []string{f.next(), f.next(), f.next()})
			require.Zero(t, <-f.status)
			page := b.get(link)
			require.Contains(t, page, "last")
			for _, said := range []string{f.stderr.String(), page} {
				require.Contains(t, said, c.says)
				require.Equal(t, c.says != "", strings.Contains(said, "could be shown"), said)
				require.NotContains(t, said, "truncated")
			}
			require.NotContains(t, b.get(b.followLink(link)), "could be shown")
		})
	}
}

func TestLatestNamesAKeyThatIsInSeveralPartitions(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "users", "--partitions", "3", "--set", "cleanup.policy=compact")
	succeeds(t, "topics", "create", data, "visitors", "--partitions", "2")
	dir, err := seglog.OpenDir(data, seglog.DirOptions{ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	partition := func(topic string, n int32) *seglog.Log {
		log, err := dir.Partition(topic, n)
		require.NoError(t, err)
		return log
	}
	put(t, partition("users", 0), nil, "ann=old", "bob=old", "cy=old", "cy", "dan=only")
	put(t, partition("users", 1), nil, "bob", "cy", "eve=only", "ann=new")
	put(t, partition("users", 2), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Transactional: true}}, "dan=aborted")
	_, err = partition("users", 2).AbortTransaction(1, nil)
	require.NoError(t, err)
	put(t, partition("visitors", 1), nil, "eve=visitor")
	require.NoError(t, dir.Close())
	check := func(path string) {
		latest := func(args ...string) result {
			return run(t, append([]string{"cat", path, "--latest", "--format", "%k=%v,", "--quiet"}, args...)...)
		}
		got := latest()
		require.Equal(t, 3, got.status, got.stderr)
		require.Equal(t, "dan=only,eve=only,eve=visitor,", got.stdout)
		for _, key := range []string{"ann", "bob"} {
			require.Equal(t, 1, strings.Count(got.stderr, `users: the key "`+key+`" has no latest value: it is in the partitions 0, 1`+"\n"), got.stderr)
		}
		require.Contains(t, got.stderr, "2 keys are left out")
		for _, args := range [][]string{{"--key", "bob"}, {"--value-match", "old"}, {"--from", "3", "--key", "ann"}, {"-n", "1"}} {
			got := latest(args...)
			require.Equal(t, 3, got.status, args)
			require.NotRegexp(t, "ann|bob", got.stdout, args)
		}
		require.Equal(t, result{stdout: "dan=only,"}, latest("--key", "dan"))
		require.Equal(t, 4, latest("--key", "cy").status)
		require.Equal(t, "old\nnew\n", succeeds(t, "cat", path, "--last", "--key", "ann", "--format", `%v\n`))
	}
	check(data)
	server := startServing(t, data)
	check(data)
	check("kafka://" + server.addr)
}

func TestAddingPartitionsToACompactedTopicNeedsForce(t *testing.T) {
	t.Parallel()
	closed, served, program := t.TempDir(), t.TempDir(), t.TempDir()
	refused := func(where, topic string, args ...string) {
		t.Helper()
		alter := append([]string{"topics", "alter", where, topic, "--partitions", "2"}, args...)
		before := succeeds(t, "topics", "list", where)
		got := run(t, alter...)
		require.Equal(t, 1, got.status, got)
		require.Contains(t, got.stderr, topic+" is compacted")
		require.Contains(t, got.stderr, "--force "+topic)
		require.Equal(t, 1, run(t, append(alter, "--force", "other")...).status)
		require.Equal(t, before, succeeds(t, "topics", "list", where))
		require.Contains(t, succeeds(t, append(alter, "--force", topic)...), "2 partitions")
		succeeds(t, alter...) // it adds none
	}
	broker := "kafka://" + startServing(t, served).addr
	for i, where := range []string{closed, served, broker} {
		users, events := fmt.Sprint("users", i), fmt.Sprint("events", i)
		succeeds(t, "topics", "create", where, users, "--set", "cleanup.policy=compact,delete")
		succeeds(t, "topics", "create", where, events)
		refused(where, users, "--set", "retention.ms=86400000")
		refused(where, events, "--set", "cleanup.policy=compact")
		succeeds(t, "topics", "alter", where, events, "--partitions", "3", "--set", "cleanup.policy=delete")
		succeeds(t, "topics", "alter", where, events, "--partitions", "4")
	}
	for _, opts := range []seglog.DirOptions{
		{Log: seglog.Options{CleanupPolicy: seglog.CleanupCompact}},
		{Topics: map[string]seglog.Options{"users": {CleanupPolicy: seglog.CleanupCompact}}},
	} {
		dir, err := seglog.OpenDir(program, opts)
		require.NoError(t, err)
		_, err = dir.EnsurePartition("users", 0)
		require.NoError(t, errors.Join(err, dir.Close()))
		refused(program, "users")
		program = t.TempDir()
	}
}
