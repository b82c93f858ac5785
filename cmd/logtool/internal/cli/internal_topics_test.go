package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func TestInternalTopicsOfAnyDirectoryAreCompactedAndTrimmedOnlyByForce(t *testing.T) {
	for _, topic := range []string{offsetslog.Topic, txn.Topic} {
		path := t.TempDir()
		dir, err := seglog.OpenDir(path, seglog.DirOptions{ManualMaintenance: true})
		require.NoError(t, err)
		log, err := dir.CreatePartition(topic, 0, nil)
		require.NoError(t, err)
		for _, value := range []string{"old", "new"} {
			_, err = log.Append([]seglog.Record{{Key: []byte("k"), Value: []byte(value), Timestamp: 1}}, nil)
			require.NoError(t, err)
			_, err = log.Roll()
			require.NoError(t, err)
		}
		require.NoError(t, dir.Close())
		partition := filepath.Join(path, topic+"-0")

		require.Regexp(t, topic+`.* compact`, run(t, "top", path).stdout)
		for _, step := range []struct {
			line   string
			status int
			left   []string
		}{
			{"trim --older-than 7d --yes", 1, []string{"old", "new"}},
			{"compact --yes", 0, []string{"new"}},
			{"trim --older-than 7d --yes --force " + topic, 0, nil},
		} {
			got := run(t, append(strings.Fields(step.line), partition)...)
			require.Equal(t, step.status, got.status, "%s: %s", step.line, got.stderr)
			require.Equal(t, step.left, valuesOf(t, partition), step.line)
		}
	}
}
