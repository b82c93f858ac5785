package serve_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/record"
)

// Without syncs a power cut takes records that a consumer has read. The test cuts the file
// as one would, and the running client must find out by the leader epoch.
func TestARunningConsumerDetectsATruncation(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--sync", "never")
	at(t, s.Addr).create("t", 1)
	requireTruncationDetected(t, s)
}

// If the server kept the program's epoch, the consumer would skip three records without an error.
func TestARunningConsumerDetectsATruncationAfterAProgramChoseTheEpoch(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log, err := seglog.Open(filepath.Join(dir, "t-0"), seglog.Options{})
	require.NoError(t, err)
	require.NoError(t, log.SetLeaderEpoch(7))
	require.NoError(t, log.Close())
	requireTruncationDetected(t, interop.StartServer(t, dir, "--sync", "never"))
}

func requireTruncationDetected(t *testing.T, s *interop.Server) {
	c := at(t, s.Addr)
	c.produce("t", 1, "a")
	c.produce("t", 1, "b", "c", "d")
	reader, ctx := connect(t, s.Addr, append(impatient, kgo.ConsumeTopics("t"))...), limited(t)
	var lost *kgo.ErrDataLoss
	read := func(n int) (values []string) {
		for len(values) < n {
			fetches := reader.PollFetches(ctx)
			if err := fetches.Err(); !errors.As(err, &lost) {
				require.NoError(t, err, "after %q", values)
			}
			fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		}
		return values
	}
	require.Equal(t, []string{"a", "b", "c", "d"}, read(4))

	reader.PauseFetchTopics("t") // until the log is longer than before
	s.Kill()
	segment := filepath.Join(s.LogDir, "t-0", "00000000000000000000.log")
	first, err := record.Parse([]byte(readFile(t, segment)))
	require.NoError(t, err)
	require.NoError(t, os.Truncate(segment, int64(first.Size())))
	s.Start()
	at(t, s.Addr).produce("t", 1, "1", "2", "3", "4")
	reader.ResumeFetchTopics("t")

	require.Equal(t, []string{"1", "2", "3", "4"}, read(4))
	require.Equal(t, [2]int64{4, 1}, [2]int64{lost.ConsumedTo, lost.ResetTo})
	s.Stop()
}
