package read_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

func newChanging(t *testing.T) *changing {
	return &changing{T: t, log: testkit.OpenLog(t, filepath.Join(t.TempDir(), "log"), testkit.Compacted)}
}

func TestATextThatIsNoRevisionIsAnError(t *testing.T) {
	c := newChanging(t)
	c.put("ann", "bob")
	revision := c.log.Revision(2)
	var scanned string
	_, err := fmt.Sscan(revision, &scanned)
	require.NoError(t, err)
	require.Equal(t, revision, scanned)
	for _, text := range []string{strconv.Quote(revision), revision[:32], revisionOf090(t, c.log, 1, 2)[:24], "no revision"} {
		_, err := c.log.CheckPosition(2, text)
		require.ErrorIs(t, err, seglog.ErrInvalidRevision, text)
		offset, recreated := c.log.ReplacedSince(text)
		require.Equal(t, []any{int64(0), true}, []any{offset, recreated}, text)
	}
}

// copiers put a copy of the log in its place.
var copiers = map[string]func(c *changing) (fill func(dir string)){
	"a backup": (*changing).backUp,
	"a backup of a restored log": func(c *changing) func(string) {
		c.replace(c.backUp())
		return c.backUp()
	},
	"a later point of a backup": func(c *changing) func(string) {
		backup := filepath.Join(c.TempDir(), "backup")
		for range 2 {
			c.put("zoe")
			_, err := c.log.Backup(c.Context(), backup)
			require.NoError(c, err)
		}
		return func(dir string) {
			_, err := seglog.Restore(c.Context(), backup, dir, nil)
			require.NoError(c, err)
		}
	},
	"recover": func(c *changing) func(string) {
		require.NoError(c, c.log.Close())
		recovered := filepath.Join(c.TempDir(), "recovered")
		_, err := seglog.Recover(c.Context(), c.log.Dir(), recovered, seglog.RecoverOptions{})
		require.NoError(c, err)
		c.log = testkit.OpenLog(c, c.log.Dir(), testkit.Compacted)
		return func(dir string) { testkit.CopyDir(c, recovered, dir) }
	},
}

// The record before each position is compacted away, so only the log's identity and history can confirm it.
func TestACopyKeepsTheIdentityOfItsLog(t *testing.T) {
	for name, takeCopy := range copiers {
		t.Run(name, func(t *testing.T) {
			c := newChanging(t)
			c.put("ann", "bob")
			own := c.log.Revision(2)
			c.put("cy", "dan", "eve")
			for _, end := range []int64{3, 4} { // the reader has missed neither
				require.NoError(t, c.log.TruncateTo(end))
				c.put("bob", "bob")
			}
			c.compact(0)
			fill := takeCopy(c)

			c.replace(func(string) {})
			c.put("x", "y")
			foreign := c.log.Revision(2)
			running := testkit.OpenBeside(t, c.log, seglog.Options{})
			cursor := running.Cursor(nil)
			require.True(t, cursor.Last(t.Context()))

			c.replace(fill)
			require.NoError(t, running.Refresh())
			for _, l := range []*seglog.Log{c.log, running} {
				require.Equal(t, seglog.GoOn, checkPosition(t, l, 2, own).Advice)
				require.ErrorIs(t, checkPosition(t, l, 2, foreign).Cause, seglog.ErrRecreated)
			}
			require.False(t, cursor.Next(t.Context()))
			require.ErrorIs(t, cursor.Err(), seglog.ErrTruncated)
		})
	}
}

// onlyKafkasFiles replaces the log with one that a broker has loaded, and returns a reader of that.
func (c *changing) onlyKafkasFiles(topicID checkpoint.UUID) *seglog.Log {
	require.NoError(c, c.log.Close())
	dir := testkit.CopyDir(c, c.log.Dir(), filepath.Join(c.TempDir(), "users-0"))
	c.log = testkit.OpenLog(c, c.log.Dir(), testkit.Compacted)
	own, err := filepath.Glob(filepath.Join(dir, "seglog.*"))
	require.NoError(c, err)
	for _, path := range own {
		require.NoError(c, os.Remove(path))
	}
	if !topicID.IsZero() {
		require.NoError(c, checkpoint.WritePartitionMetadata(vfs.OS, filepath.Join(dir, "partition.metadata"), checkpoint.PartitionMetadata{TopicID: topicID}))
	}
	return testkit.OpenLog(c, dir, seglog.Options{ReadOnly: true})
}

func TestInABrokersDirectoryTheTopicIDAndTheEpochConfirmAPosition(t *testing.T) {
	id, none := checkpoint.UUID{1}, checkpoint.UUID{}
	c := newChanging(t)
	c.put("ann", "bob")
	named, nameless := c.onlyKafkasFiles(id).Revision(2), c.onlyKafkasFiles(none).Revision(2)
	c.put("bob")
	require.Equal(t, seglog.GoOn, checkPosition(t, c.onlyKafkasFiles(none), 2, nameless).Advice, "the record confirms it")

	c.compact(0)
	require.Equal(t, seglog.GoOn, checkPosition(t, c.onlyKafkasFiles(id), 2, named).Advice)
	require.ErrorIs(t, checkPosition(t, c.onlyKafkasFiles(checkpoint.UUID{2}), 2, named).Cause, seglog.ErrRecreated)
	unknown := c.onlyKafkasFiles(none)
	check := checkPosition(t, unknown, 2, nameless)
	require.Equal(t, seglog.ReadAgain, check.Advice, "nothing confirms it")
	for position := int64(1); position <= 3; position++ { // a reader that follows the advice gets to the end
		require.NoError(t, unknown.Refresh())
		check = checkPosition(t, unknown, position, check.Revision)
		require.NoError(t, check.Cause)
	}

	require.NoError(t, c.log.TruncateTo(1))
	c.put("cy", "cy")
	c.compact(0)
	check = checkPosition(t, c.onlyKafkasFiles(id), 2, named)
	require.Equal(t, []any{seglog.GoBack, int64(1)}, []any{check.Advice, check.Offset})
}

func TestManyRunsOfAProgramRaiseNoAlarmAndHideNoOlderCopy(t *testing.T) {
	for runs, olderCopy := range map[int]bool{100: true, 260: false} { // the second is more than the manifest lists
		c := newChanging(t)
		c.put("ann")
		require.NoError(t, c.log.Close())
		older := testkit.CopyDir(t, c.log.Dir(), filepath.Join(t.TempDir(), "older"))
		c.log = testkit.OpenLog(t, c.log.Dir(), testkit.Compacted)
		c.put("bob")
		revision := c.log.Revision(2)
		if olderCopy {
			c.replace(func(dir string) { testkit.CopyDir(t, older, dir) })
		}
		for range runs {
			c.put("bob")
			require.NoError(t, c.log.Close())
			var err error
			c.log, err = seglog.Open(c.log.Dir(), testkit.Compacted)
			require.NoError(t, err)
		}
		c.compact(0)
		require.Equal(t, olderCopy, checkPosition(t, c.log, 2, revision).Advice == seglog.ReadAgain)
		require.NoError(t, c.log.Close())
	}
}
