package server_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
)

// moveAll moves the directories that match a pattern, and returns their names. It fails if a name is taken.
func moveAll(t *testing.T, from, to, pattern string) (names []string) {
	paths, err := filepath.Glob(filepath.Join(from, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		names = append(names, filepath.Base(path))
		require.NoError(t, os.Rename(path, filepath.Join(to, filepath.Base(path))))
	}
	return names
}

func TestCoordinatorsWaitForTheirMissingPartitions(t *testing.T) {
	for _, putBack := range []bool{true, false} {
		const partitions = 7
		b, c := start(t, longLocks, option(func(o *server.Options) {
			o.Groups.Partitions, o.Transactions.Partitions, o.Shares.Partitions = partitions, partitions, partitions
		}))
		data, aside := b.Dir().Path(), t.TempDir()
		c.produce("t", 0, batch("a", "b"))
		is(t, 0, c.commit(1))
		s := joinShare(t, b, "first")
		is(t, []string{"0:0-0*1"}, s.take(1))
		is(t, 0, s.ack(0, 1))
		p := c.transactor()
		is(t, []int16{0}, p.add(3, 0))
		is(t, 0, p.append(9, 0))
		b.Shutdown()

		names := moveAll(t, data, aside, "__*")
		other := commitRequest(2)
		other.Group = "e" // its partition was never created
		for range 2 {
			b.StartAgain()
			c = dial(t, b.Addr())
			is(t, 16, c.commit(2))
			is(t, 15, c.initTransactions(0, -1, -1, 900_000).ErrorCode)
			is(t, 0, ask(c, other).Topics[0].Partitions[0].ErrorCode)
			is(t, 2, c.fetch(fetchRequest(0)).LastStableOffset)
			require.NotEmpty(t, b.Dir().HealthProblems())
			b.Shutdown()
		}

		if !putBack {
			for _, name := range names {
				_, err := seglog.Repair(t.Context(), filepath.Join(data, name), seglog.RepairOptions{Apply: true})
				require.NoError(t, err)
			}
			b.StartAgain()
			c = dial(t, b.Addr())
			is(t, -1, c.committed().Offset)
			is(t, 0, c.commit(2))
			c.transactor()
			is(t, []string{"0:0-0*1"}, joinShare(t, b, "second").take(1))
			continue
		}
		moveAll(t, aside, data, "__*")
		for _, one := range []string{"__consumer*", "__transaction*", "__share*"} {
			moveAll(t, data, aside, one)
			b.StartAgain()
			ask(dial(t, b.Addr()), shareJoin("second"))
			_ = b.Server().Shares().Maintain(t.Context()) // it may fail, but must remove nothing
			b.Shutdown()
			moveAll(t, aside, data, one)
		}
		offline, err := seglog.OfflinePartitions(data, nil)
		require.NoError(t, err)
		require.Empty(t, offline)

		b.StartAgain()
		p.client = dial(t, b.Addr())
		require.Empty(t, b.Dir().HealthProblems())
		is(t, 1, p.committed().Offset)
		is(t, 0, p.end(3, true).ErrorCode)
		is(t, []string{"0:1-1*1"}, joinShare(t, b, "third").take(1))
	}
}

func TestGivingUpOneOfTwoMissingOffsetsPartitionsFreesItsGroups(t *testing.T) {
	const partitions = 7
	groups := map[int32]string{}
	for i := 0; len(groups) < partitions; i++ {
		groups[offsetslog.PartitionFor(fmt.Sprint("g", i), partitions)] = fmt.Sprint("g", i)
	}
	for _, served := range []bool{true, false} {
		const other, last = 2, 6
		b, c := start(t, option(func(o *server.Options) { o.Groups.Partitions = partitions }))
		data, aside := b.Dir().Path(), t.TempDir()
		c.produce("t", 0, batch("a"))
		for _, group := range groups {
			r := commitRequest(1)
			r.Group = group
			is(t, 0, ask(c, r).Topics[0].Partitions[0].ErrorCode)
		}
		b.Shutdown()
		moveAll(t, data, aside, fmt.Sprintf("%s-[%d%d]", offsetslog.Topic, other, last))
		_, err := seglog.Repair(t.Context(), filepath.Join(data, fmt.Sprint(offsetslog.Topic, "-", other)), seglog.RepairOptions{Apply: true})
		require.NoError(t, err)

		dir, err := seglog.OpenDir(data, seglog.DirOptions{Served: served})
		require.NoError(t, err)
		s, err := server.New(dir, server.Options{})
		require.NoError(t, err)
		for n := range int32(last) {
			fetched, err := s.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: groups[n]})
			require.NoError(t, err)
			require.Equal(t, n != other, len(fetched) == 1)
		}
		require.NoError(t, errors.Join(s.Shutdown(t.Context()), dir.Close()))
	}
}
