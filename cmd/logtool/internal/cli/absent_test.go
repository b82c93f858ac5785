package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

func TestRepairFetchesAnAbsentPartition(t *testing.T) {
	url, data := urlOfStore(t, t.TempDir()), t.TempDir()
	partition := filepath.Join(data, "t-0")
	s := startServing(t, data, "--remote", url)
	require.Zero(t, s.produce("one"))
	require.Zero(t, s.stop())

	require.NoError(t, os.RemoveAll(partition))
	s = startServing(t, data, "--remote", url)
	require.EqualValues(t, 56, s.produce("refused"))
	require.Contains(t, s.text(), "logtool repair ")
	if staysLocked(t) {
		require.Zero(t, s.stop())
		require.Contains(t, run(t, "repair", partition, "--yes", "--remote", url).stdout, "not shipped may be lost")
		s = startServing(t, data, "--remote", url)
	} else {
		require.Contains(t, run(t, "repair", partition, "--yes").stdout, "no record is lost")
	}
	require.Zero(t, s.produce("two"))
	require.Zero(t, s.stop())

	require.NoError(t, os.RemoveAll(partition))
	require.Contains(t, run(t, "repair", partition, "--yes", "--remote", url).stdout, "no record is lost")
	require.Equal(t, "one\ntwo\n", run(t, "cat", partition).stdout)
}

func TestRepairSaysThatUnshippedRecordsMayBeLost(t *testing.T) {
	url, data := urlOfStore(t, t.TempDir()), t.TempDir()
	partition := filepath.Join(data, "t-0")
	s := startServing(t, data, "--remote", url)
	require.Zero(t, s.produce("one"))
	require.Zero(t, s.stop())
	require.NoError(t, os.Remove(filepath.Join(data, ".kafka_cleanshutdown"))) // as after a kill
	require.NoError(t, os.RemoveAll(partition))

	require.Contains(t, run(t, "repair", partition, "--remote", url, "-o", "json").stdout, `{"type":"unshipped_lost","end_offset":1}`)
	out := run(t, "repair", partition, "--yes", "--remote", url).stdout
	require.Contains(t, out, "records that were not shipped may be lost")
	require.NotContains(t, out, "no record is lost")
}

func TestTheAdvisedRepairUsesTheStoreThatWasNamed(t *testing.T) {
	for _, command := range []string{"repair", "verify"} {
		url, data, partition := damagedAfterBackup(t)
		path := map[string]string{"repair": partition, "verify": data}[command]
		require.Contains(t, run(t, command, path, "--remote", url).stderr,
			"logtool repair --remote "+typed.ShellWord(url)+" "+typed.ShellWord(partition)+" --yes\n")
		succeeds(t, "repair", "--remote", url, partition, "--yes")
		require.Equal(t, "one\ntwo\n", succeeds(t, "cat", partition))
	}
}

// damagedAfterBackup returns a stopped directory with two records, of which only the backup has the first intact.
func damagedAfterBackup(t *testing.T) (url, data, partition string) {
	url, data = urlOfStore(t, t.TempDir()), t.TempDir()
	partition = filepath.Join(data, "t-0")
	s := startServing(t, data)
	require.Zero(t, s.produce("one"))
	require.Zero(t, s.produce("two"))
	require.Zero(t, s.stop())
	succeeds(t, "backup", data, url)
	damageFirstRecord(t, partition)
	return url, data, partition
}

// damageFirstRecord changes the value "one" in the first segment.
func damageFirstRecord(t *testing.T, partition string) {
	name := filepath.Join(partition, "00000000000000000000.log")
	stored, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, []byte(strings.Replace(string(stored), "one", "eno", 1)), 0o644))
}

func TestARepairThroughAServerFetchesFromTheNamedBackup(t *testing.T) {
	if staysLocked(t) {
		return
	}
	url, data, partition := damagedAfterBackup(t)
	s := startServing(t, data)
	require.Contains(t, run(t, "repair", partition, "--remote", url).stdout, "no record would be lost")
	require.Contains(t, succeeds(t, "repair", partition, "--remote", url, "--yes"), "no record is lost")
	require.Zero(t, s.produce("three"))
	require.Zero(t, s.stop())
	require.Equal(t, "one\ntwo\nthree\n", succeeds(t, "cat", partition))
}

func TestARepairWithTheWrongStoreKeepsTheCopyInTheRightOne(t *testing.T) {
	for _, kind := range []string{"empty", "former", "empty, served", "former, served"} {
		served := strings.HasSuffix(kind, "served")
		if served && staysLocked(t) {
			return
		}
		right, wrong, data := newStore(t, t.TempDir()), urlOfStore(t, t.TempDir()), t.TempDir()
		partition := filepath.Join(data, "t-0")
		if strings.HasPrefix(kind, "former") {
			succeeds(t, "topics", "create", data, "t")
			require.Zero(t, startServing(t, data, "--remote", wrong).stop())
		}
		s := startServing(t, data, "--remote", right)
		require.Zero(t, s.produce("one"))
		require.Zero(t, s.produce("two"))
		require.Zero(t, s.stop())
		damageFirstRecord(t, partition)

		if served {
			s = startServing(t, data, "--remote", right)
		}
		for range 2 { // the second repair must not make the loss final either
			succeeds(t, "repair", partition, "--remote", wrong, "--yes")
		}
		if !served {
			s = startServing(t, data, "--remote", right)
		}
		require.Zero(t, s.produce("three"))
		require.Zero(t, s.stop())
		restored := filepath.Join(t.TempDir(), "data")
		succeeds(t, "restore", right, restored)
		require.Equal(t, "one\ntwo\nthree\n", succeeds(t, "cat", filepath.Join(restored, "t-0")), kind)
	}
}
