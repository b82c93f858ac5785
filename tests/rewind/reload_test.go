package rewind_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// The log was empty when the Dir was opened, so a later commit says nothing about its end at that time.
func TestACommitSinceTheOpenIsNoEvidenceOfALoss(t *testing.T) {
	d := testkit.OpenDir(t, "data", seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Log: seglog.Options{SegmentIndexBytes: 1024}})
	testkit.AppendEach(t, testkit.Create(t, d, debit.Topic, debit.Partition), testkit.Many(5, 1)...)
	groups, err := offsetslog.Open(d, offsetslog.Options{Partitions: 1})
	require.NoError(t, err)
	require.NoError(t, groups.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{{TopicPartition: debit, Offset: 5}}}))
	require.NoError(t, groups.Close())

	groups, err = offsetslog.Open(d, offsetslog.Options{Partitions: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, groups.Close()) }()
	got, err := groups.Fetch(t.Context(), offsetslog.FetchRequest{Group: "g", Partitions: []offsetslog.TopicPartition{debit}})
	require.NoError(t, err)
	require.EqualValues(t, 5, got[0].Offset)
	require.Empty(t, d.HealthProblems())
}
