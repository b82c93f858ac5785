package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
)

func TestAppendFollowsTheSettingsWithAndWithoutAServer(t *testing.T) {
	for _, c := range []struct {
		name, ofTopic, ofBroker, value string
		input                          string
		status                         int
		dump                           string // a part of the output of dump
	}{
		{"no key", "cleanup.policy", "log.cleanup.policy", "compact", `{"value":"v"}`, 1, ""},
		{"large record", "max.message.bytes", "message.max.bytes", "500", fmt.Sprintf(`{"value":"%600d"}`, 1), 1, ""},
		{"many records", "max.message.bytes", "message.max.bytes", "500", strings.Repeat(`{"value":"v"}`+"\n", 100), 0, ""},
		{"old record", "message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", "1000", `{"value":"v","time":1700000000000}`, 1, ""},
		{"codec", "compression.type", "compression.type", "zstd", `{"value":"v"}`, 0, "zstd"},
		{"append time", "message.timestamp.type", "log.message.timestamp.type", "LogAppendTime", `{"value":"v"}`, 0, "LogAppendTime"},
	} {
		for _, source := range []string{"topic", "server"} {
			t.Run(c.name+"/"+source, func(t *testing.T) {
				data := filepath.Join(t.TempDir(), "data")
				create := []string{"topics", "create", data, "t", "--partitions", "2"}
				serve := []string{data}
				if source == "topic" {
					create = append(create, "--set", c.ofTopic+"="+c.value)
				} else {
					serve = append(serve, "--set", c.ofBroker+"="+c.value)
				}
				succeeds(t, create...)
				s := startServing(t, serve...)
				served := runWithInput(t, c.input, "append", "kafka://"+s.addr+"/t/0", "--input", "json")
				require.Zero(t, s.stop())
				stopped := runWithInput(t, c.input, "append", filepath.Join(data, "t-1"), "--input", "json")

				require.Equal(t, c.status, served.status, served.stderr)
				require.Equal(t, c.status, stopped.status, stopped.stderr)
				require.Equal(t, served.stdout, stopped.stdout)
				for _, partition := range []string{"t-0", "t-1"} {
					segment := filepath.Join(data, partition, "00000000000000000000.log")
					require.Contains(t, succeeds(t, "dump", "--kafka", segment), c.dump)
				}
			})
		}
	}
}

// appendOldRecords appends 100 records with 10 keys from the year 2020, and seals their segment.
func appendOldRecords(t *testing.T, log *seglog.Log) {
	for i := range 100 {
		_, err := log.Append([]seglog.Record{{Key: fmt.Append(nil, i%10), Value: []byte("v"), Timestamp: 1.6e12}}, nil)
		require.NoError(t, err)
	}
	_, err := log.Roll()
	require.NoError(t, err)
}

// programsDirectory has a topic "history" that is kept for ever, and the compacted topics "state" and "altered".
func programsDirectory(t *testing.T) string {
	data := t.TempDir()
	node, err := embedded.Open(data, func(o *embedded.Options) {
		o.Dir.ManualMaintenance = true
		o.Dir.Log.IndexIntervalBytes = 100
		o.Dir.Topics["state"] = seglog.Options{CleanupPolicy: seglog.CleanupCompact}
	})
	require.NoError(t, err)
	require.NoError(t, node.Dir().AlterTopic("altered", map[string]string{"cleanup.policy": "compact"}))
	for _, topic := range []string{"history", "state", "altered"} {
		log, err := node.Dir().EnsurePartition(topic, 0)
		require.NoError(t, err)
		appendOldRecords(t, log)
	}
	require.NoError(t, node.Close())
	return data
}

func countRecords(t *testing.T, data, topic string) int {
	return strings.Count(succeeds(t, "cat", filepath.Join(data, topic+"-0")), "\n")
}

func TestAGlobCompactsOnlyTheTopicsThatTheProgramCompacts(t *testing.T) {
	for _, glob := range [][]string{{".", "--topic", "*"}, {"*-0"}} {
		data := programsDirectory(t)
		byGlob := append([]string{"compact", filepath.Join(data, glob[0])}, glob[1:]...)
		got := run(t, byGlob...)
		require.Zero(t, got.status, got.stderr)
		require.Contains(t, got.stderr, "skipped history")
		require.Equal(t, 100, countRecords(t, data, "history"))
		require.Equal(t, 10, countRecords(t, data, "state"))
		require.Equal(t, 10, countRecords(t, data, "altered"))

		got = run(t, "compact", data, "--topic", "history")
		require.Equal(t, 1, got.status, got.stderr)
		require.Contains(t, got.stderr, "the program that owns history does not compact it")
		succeeds(t, "compact", data, "--topic", "history", "--force", "history")
		require.Equal(t, 10, countRecords(t, data, "history"))
		require.Contains(t, run(t, byGlob...).stderr, "skipped history", "one compaction does not change the policy")
	}
}

func TestAWrongKeyDelimiterIsReported(t *testing.T) {
	data := programsDirectory(t)
	for topic, status := range map[string]int{"history": 0, "state": 1, "altered": 1} {
		for _, mode := range []string{"--dry-run", "--yes"} {
			got := runWithInput(t, "k:v\n", "append", filepath.Join(data, topic+"-0"), "--key-delim", "=", mode)
			require.Equal(t, status, got.status, got.stderr)
			require.Contains(t, got.stderr, `no line has the --key-delim "="`)
		}
		require.Equal(t, 101-status, countRecords(t, data, topic))
	}
	require.Empty(t, runWithInput(t, "v\nk=v\n", "append", filepath.Join(data, "history-0"), "--key-delim", "=").stderr)
}

func TestNothingIsDueThatAProgramKeeps(t *testing.T) {
	top := succeeds(t, "top", programsDirectory(t), "--topic", "history", "-o", "json")
	require.Contains(t, top, `"retention_assumed":false,"due_now":0,`)

	single := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(single, seglog.AppOptions())
	require.NoError(t, err)
	appendOldRecords(t, log)
	require.NoError(t, log.Close())
	require.Contains(t, succeeds(t, "top", single, "-o", "json"), `"due_now":0,`)
}

func TestRebuiltIndexesHaveTheProgramsInterval(t *testing.T) {
	partition := filepath.Join(programsDirectory(t), "history-0")
	index := filepath.Join(partition, "00000000000000000000.index")
	want := succeeds(t, "dump", index)
	succeeds(t, "reindex", partition)
	require.Equal(t, want, succeeds(t, "dump", index))
}

func TestALostSettingsFileIsRefusedUntilARepair(t *testing.T) {
	for _, file := range []string{"seglog.topics", "seglog.server"} {
		for _, withBackup := range []bool{false, true} {
			t.Run(fmt.Sprint(file, ",backup=", withBackup), func(t *testing.T) {
				data := filepath.Join(t.TempDir(), "data")
				store := "file:///" + strings.TrimPrefix(filepath.ToSlash(t.TempDir()), "/")
				succeeds(t, "topics", "create", data, "kept", "--set", "retention.ms=-1")
				log, err := seglog.Open(filepath.Join(data, "kept-0"), seglog.AppOptions())
				require.NoError(t, err)
				appendOldRecords(t, log)
				require.NoError(t, log.Close())
				repair, result := []string{"repair", data, "--yes"}, "accepted the loss of"
				if withBackup {
					succeeds(t, "backup", data, store)
					repair = append(repair, "--remote", store)
					result = "fetched"
				}
				require.NoError(t, os.Remove(filepath.Join(data, file)))

				_, err = seglog.OpenDir(data, seglog.DirOptions{})
				require.ErrorContains(t, err, file+" is absent")
				require.Contains(t, run(t, "backup", data, store).stderr, file+" is absent")
				require.Contains(t, runWithInput(t, "v\n", "append", filepath.Join(data, "kept-0")).stderr, file+" is absent")
				for _, command := range []string{"verify", "repair"} {
					got := run(t, command, data)
					require.Equal(t, 3, got.status, got.stderr)
					require.Contains(t, got.stdout, file)
				}

				require.Contains(t, succeeds(t, repair...), result)
				succeeds(t, "verify", data)
				dir, err := seglog.OpenDir(data, seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Hour}})
				require.NoError(t, err)
				require.NoError(t, dir.Maintain(t.Context()))
				require.NoError(t, dir.Close())
				require.Equal(t, 100, countRecords(t, data, "kept"))
			})
		}
	}
}
