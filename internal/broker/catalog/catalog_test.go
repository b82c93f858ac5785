package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func open(t *testing.T) (*Catalog, *seglog.Dir) {
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{})
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	c := New(dir)
	require.NoError(t, c.Prepare())
	c.TopicLimit, c.PartitionLimit = 4, 100
	return c, dir
}

func TestOnlyChangesBesideTheCatalogCauseAScan(t *testing.T) {
	c, dir := open(t)
	scans := map[*view]bool{c.scan(): true}
	for n := range int32(3) {
		made, err := c.Create(fmt.Sprint("t.", 3-n), n+1, nil)
		require.NoError(t, err)
		require.Equal(t, made, c.WithID(made.ID))
		require.EqualExportedValues(t, c.list(), c.All())
		scans[c.scan()] = true
	}
	require.Len(t, scans, 1)
	require.Equal(t, "t.2", c.Twin("t_2"))

	_, err := dir.CreatePartition("by.hand", 0, nil)
	require.NoError(t, err)
	_, err = c.Create("fifth", 1, nil)
	require.ErrorIs(t, err, ErrLimit)
	require.NoError(t, dir.DeletePartition("t.3", 0))
	require.NoError(t, c.Delete(c.Named("t.2")))
	require.Equal(t, []string{"by.hand", "t.1"}, c.Names())
	require.Empty(t, c.Twin("t_2"))
}

func TestATopicThatWasLookedUpStillFollowsTheDir(t *testing.T) {
	c, dir := open(t)
	old, err := c.Create("orders", 1, nil)
	require.NoError(t, err)
	_, err = c.Log(old, 0)
	require.NoError(t, err)

	require.NoError(t, dir.DeletePartition("orders", 0))
	_, err = dir.CreatePartition("orders", 0, nil)
	require.NoError(t, err)
	_, err = c.Log(old, 0)
	require.ErrorIs(t, err, seglog.ErrNoPartition)
	require.Nil(t, c.WithID(old.ID))

	one := c.Named("orders")
	_, err = dir.CreatePartition("orders", 1, nil)
	require.NoError(t, err)
	require.EqualValues(t, 2, c.Named("orders").Partitions)
	_, err = c.Log(one, 0)
	require.NoError(t, err, "a topic that has grown keeps its logs")
}
