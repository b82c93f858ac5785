package cli

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
)

// twoTopics returns a directory with the topics orders and sound. Each has two partitions of three segments.
func twoTopics(t *testing.T) string {
	data := filepath.Join(t.TempDir(), "data")
	for _, topic := range []string{"orders", "sound"} {
		succeeds(t, "topics", "create", data, topic, "--partitions", "2", "--set", "retention.ms=-1")
	}
	d := testkit.OpenDir(t, data, seglog.DirOptions{ManualMaintenance: true, TransientSettings: true})
	for _, topic := range []string{"orders", "sound"} {
		for n := range int32(2) {
			l := testkit.Partition(t, d, topic, n)
			for i := range 6 {
				if i == 2 || i == 4 {
					testkit.Roll(t, l)
				}
				testkit.Put(t, l, "k", "v")
			}
		}
	}
	require.NoError(t, d.Close())
	succeeds(t, "offsets", "reset", data, "--group", "g", "--topic", "orders", "--to-earliest", "--yes")
	return data
}

func TestACommandThatCoversOnlyAPartExitsWith3(t *testing.T) {
	healthy := twoTopics(t)
	accidents := map[string]func(partition string) error{
		"nothing":           func(string) error { return nil },
		"lost partition":    os.RemoveAll,
		"emptied partition": func(partition string) error { return errors.Join(os.RemoveAll(partition), os.Mkdir(partition, 0o755)) },
		"lost start":        func(partition string) error { return os.Remove(testkit.SegmentFile(partition, 0, ".log")) },
		"lost end":          func(partition string) error { return os.Remove(testkit.SegmentFile(partition, 4, ".log")) },
		"cut segment": func(partition string) error {
			name := testkit.SegmentFile(partition, 2, ".log")
			return os.Truncate(name, testkit.FileSize(t, name)/2)
		},
	}
	// A command with TOPIC runs for both topics, and only orders has the accident.
	commands := []string{
		"cat DATA", "cat DATA/TOPIC", "cat DATA/TOPIC-*", "cat DATA/TOPIC-1", "cat DATA --topic TOPIC -q",
		"ls DATA", "ls DATA/TOPIC", "stat DATA", "stat DATA --topic TOPIC", "report DATA --html NEW",
		"dump DATA/TOPIC", "producers DATA/TOPIC", "transactions DATA",
		"verify DATA", "verify DATA/TOPIC", "repair DATA", "repair DATA --topic TOPIC", "reindex DATA --topic TOPIC",
		"recover DATA/TOPIC-1 --output-dir NEW", "append DATA/TOPIC-1 --create",
		"copy DATA NEW", "copy DATA NEW --topic TOPIC", "backup DATA STORE", "handover DATA --dry-run --listen localhost:9092",
		"erase DATA --topic TOPIC --key k --yes", "erase DATA --topic TOPIC --key k --dry-run", "compact DATA/TOPIC --force TOPIC --yes", "pack DATA/TOPIC",
		"trim DATA/TOPIC --before 1 --yes", "offsets list DATA", "offsets reset DATA --group h --topic TOPIC --to-latest --yes",
	}
	for name, accident := range accidents {
		for _, command := range commands {
			for _, topic := range []string{"orders", "sound"} {
				if topic == "sound" && (name == "nothing" || !strings.Contains(command, "TOPIC")) {
					continue
				}
				data := filepath.Join(t.TempDir(), "data")
				require.NoError(t, os.CopyFS(data, os.DirFS(healthy)))
				require.NoError(t, accident(filepath.Join(data, "orders-1")))
				fresh := filepath.Join(t.TempDir(), "new")
				words := strings.NewReplacer("DATA", data, "TOPIC", topic, "NEW", fresh, "STORE", "file://"+filepath.ToSlash(fresh))
				args := strings.Fields(command)
				for i := range args {
					args[i] = words.Replace(args[i])
				}
				want := 3
				if name == "nothing" || topic == "sound" {
					want = 0
				}
				if got := runWithInput(t, "", args...); got.status != want || want == 3 && got.stdout+got.stderr == "" {
					t.Errorf("%s: %s, on %s: status %d, want %d: %s", name, command, topic, got.status, want, got.stderr)
				}
			}
		}
	}
}

func TestAPartitionWithoutSegmentsIsNotEmpty(t *testing.T) {
	running := twoTopics(t)
	d := testkit.OpenDir(t, running, seglog.DirOptions{ManualMaintenance: true, TransientSettings: true, Log: seglog.Options{Sync: seglog.SyncNever}})
	testkit.Put(t, testkit.Create(t, d, "young", 0), "k", "v")
	for _, lost := range []string{"*.log", "*"} {
		data := filepath.Join(t.TempDir(), "data")
		require.NoError(t, os.CopyFS(data, os.DirFS(running))) // as after a crash
		partition := filepath.Join(data, "young-0")
		files, err := filepath.Glob(filepath.Join(partition, lost))
		require.NoError(t, err)
		for _, name := range files {
			require.NoError(t, os.Remove(name))
		}
		_, err = seglog.Open(partition, seglog.Options{ReadOnly: true})
		require.ErrorIs(t, err, seglog.ErrCorrupt, lost)

		copied, restored, store := filepath.Join(t.TempDir(), "copy"), filepath.Join(t.TempDir(), "restored"), urlOfStore(t, t.TempDir())
		for _, args := range [][]string{{"cat", data}, {"cat", partition}, {"stat", data}, {"verify", data}, {"copy", data, copied}, {"backup", data, store}} {
			got := run(t, args...)
			require.Equal(t, 3, got.status, "%s, %v: %s", lost, args, got.stderr)
			require.Contains(t, got.stdout+got.stderr, "young-0")
		}
		run(t, "restore", store, restored)
		for _, dir := range []string{copied, restored} {
			require.Equal(t, strings.Repeat("v\n", 6), succeeds(t, "cat", filepath.Join(dir, "sound-1")))
		}
		require.Equal(t, 3, run(t, "verify", copied).status)
		succeeds(t, "repair", partition, "--yes")
		succeeds(t, "cat", data)
	}
}

func TestACopyLacksThePartitionThatItsSourceHasLost(t *testing.T) {
	for _, name := range []string{"orders-0", "orders-1"} {
		data, target, aside := twoTopics(t), filepath.Join(t.TempDir(), "copy"), filepath.Join(t.TempDir(), "aside")
		require.NoError(t, os.Rename(filepath.Join(data, name), aside))
		for range 2 {
			require.Equal(t, 3, run(t, "copy", data, target).status)
			require.NoDirExists(t, filepath.Join(target, name))
			require.Equal(t, 3, run(t, "verify", target).status)
		}

		require.NoError(t, os.Rename(aside, filepath.Join(data, name)))
		require.Contains(t, run(t, "copy", data, target).stderr, "logtool repair")
		succeeds(t, "repair", filepath.Join(target, name), "--yes")
		succeeds(t, "copy", data, target)
		succeeds(t, "verify", target)
		require.Equal(t, strings.Repeat("v\n", 6), succeeds(t, "cat", filepath.Join(target, name)))
	}
}

func TestALostLastPartitionStillCounts(t *testing.T) {
	data, broker := twoTopics(t), startConsole(t, "serve", t.TempDir()).broker()
	require.NoError(t, os.RemoveAll(filepath.Join(data, "orders-1")))
	require.Regexp(t, `orders +2 `, run(t, "topics", "list", data).stdout)
	require.Contains(t, appendStdin(t, "more", filepath.Join(data, "orders")).stderr, "also matches a lost partition")
	require.Len(t, recordsOf(t, filepath.Join(data, "orders-0")), 6)
	require.Equal(t, 3, run(t, "copy", data, broker).status)
	require.Regexp(t, `orders +2 `, succeeds(t, "topics", "list", broker))
}

func TestAServerDoesNotCreateALostTopicAgain(t *testing.T) {
	data, partition, _ := withoutOrders(t)
	s := startServing(t, data, "--topic", "orders")
	url := "kafka://" + s.addr
	require.Contains(t, run(t, "topics", "create", url, "orders").stderr, "logtool repair")
	require.NotZero(t, runWithInput(t, "x\n", "append", url+"/orders", "--create", "--timeout", "1s").status)
	require.NoDirExists(t, partition)

	if runtime.GOOS == "windows" { // there, logtool cannot change a served directory
		return
	}
	succeeds(t, "repair", partition, "--yes")
	require.Zero(t, runWithInput(t, "x\n", "append", url+"/orders").status)
	require.Equal(t, "x\n", succeeds(t, "cat", url+"/orders"))
	require.Zero(t, s.stop())
	succeeds(t, "verify", data)
}

func TestAServerServesNoPartitionWithLostSegments(t *testing.T) {
	data := twoTopics(t)
	require.NoError(t, os.Remove(testkit.SegmentFile(filepath.Join(data, "orders-0"), 0, ".log")))
	name := testkit.SegmentFile(filepath.Join(data, "orders-1"), 2, ".log")
	require.NoError(t, os.Truncate(name, testkit.FileSize(t, name)/2))
	s := startServing(t, data)
	for _, n := range []string{"0", "1"} {
		require.NotZero(t, run(t, "cat", "kafka://"+s.addr+"/orders/"+n, "--timeout", "1s").status)
	}
	succeeds(t, "cat", "kafka://"+s.addr+"/sound")
	require.Zero(t, s.stop())
}

func TestAServerAndAProgramFindTheCommitsInAGrownTopic(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	withStore := func(opts offsetslog.Options, do func(*seglog.Dir, *offsetslog.Store)) {
		d := testkit.OpenDir(t, data, seglog.AppDirOptions())
		store, err := offsetslog.Open(d, opts)
		require.NoError(t, err)
		do(d, store)
		require.NoError(t, store.Close())
		require.NoError(t, d.Close())
	}
	tp := offsetslog.TopicPartition{Topic: "orders"}
	withStore(offsetslog.Options{Partitions: 8}, func(d *seglog.Dir, store *offsetslog.Store) {
		testkit.Plain(t, testkit.Create(t, d, "orders", 0), 400)
		commit := offsetslog.Commit{TopicPartition: tp, Offset: 321}
		require.NoError(t, store.Commit(t.Context(), offsetslog.CommitRequest{Group: "members", Offsets: []offsetslog.Commit{commit}}))
		testkit.Create(t, d, offsetslog.Topic, 9)
	})
	require.Contains(t, succeeds(t, "offsets", "list", data, "--group", "members"), " 321 ")
	s := startServing(t, data, "--set", "offsets.topic.num.partitions=3")
	require.Contains(t, succeeds(t, "offsets", "list", "kafka://"+s.addr, "--group", "members"), " 321 ")
	require.Zero(t, s.stop())
	withStore(offsetslog.AppOptions(), func(_ *seglog.Dir, store *offsetslog.Store) {
		found, err := store.Fetch(t.Context(), offsetslog.FetchRequest{Group: "members"})
		require.NoError(t, err)
		require.EqualValues(t, 321, found[0].Offset)
	})
}
