package server_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/server/servertest"
)

// lastOffsetDeltaAt is the position of a byte of that field in a batch.
const lastOffsetDeltaAt = 25

// damage overwrites a byte in the first segment of partition 0 of "t".
func damage(t *testing.T, b *servertest.Broker, position int) {
	f, err := os.OpenFile(testkit.SegmentFile(filepath.Join(b.Dir().Path(), "t-0"), 0, ".log"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("!"), int64(position))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestAFetchDeliversTheBatchesBeforeDamageAndThenAnError(t *testing.T) {
	for _, value := range []string{"pay 100", large} {
		b, c := start(t)
		one := batch(value)
		for range 4 {
			c.produce("t", 0, one)
		}
		c.produce("t", 1, one)
		is(t, 4*len(one), len(c.fetch(fetchRequest(0)).RecordBatches))
		damage(t, b, 3*len(one)-3)

		is(t, 2*len(one), len(c.fetch(fetchRequest(0)).RecordBatches))
		got := ask(c, fetchRequest(2, 0)).Topics[0].Partitions
		is(t, 2, got[0].ErrorCode)
		require.Empty(t, got[0].RecordBatches)
		is(t, len(one), len(got[1].RecordBatches))
		require.Len(t, b.Dir().Damage(), 1)
		require.Contains(t, b.Dir().Damage()[0].Problem, "offset 2")
		is(t, len(one), len(c.fetch(fetchRequest(3)).RecordBatches))

		damage(t, b, 3*len(one)+lastOffsetDeltaAt)
		is(t, 2, c.fetch(fetchRequest(3)).ErrorCode)
	}
}

func TestAFetchThatWaitsForMoreBytesChecksThem(t *testing.T) {
	b, c := start(t)
	one, req := batch("pay 100"), fetchRequest(0)
	c.produce("t", 0, one)
	req.MinBytes = int32(3 * len(one))
	result := poll(t, b, req)
	c.produce("t", 0, one)
	damage(t, b, 2*len(one)-3)
	c.produce("t", 0, one)
	is(t, one, result()[0].RecordBatches)
}

func TestAShareFetchAcquiresNoDamagedBatch(t *testing.T) {
	b, c := start(t, longLocks)
	one := batch("pay 100")
	for range 3 {
		c.produce("t", 0, one)
	}
	damage(t, b, 2*len(one)-3)
	s := joinShare(t, b, "first")
	is(t, []string{"0:0-0*1"}, s.take(5))
	got := ask(s.client, s.request(5, 0)).Topics[0].Partitions[0]
	is(t, 2, got.ErrorCode)
	require.Empty(t, got.AcquiredRecords)
	require.Len(t, b.Dir().Damage(), 1)
}

func TestASettingLeavesChecksumsToTheClient(t *testing.T) {
	b, c := start(t, configured(t, "seglog.fetch.check.crcs=false"))
	one := batch("pay 100")
	c.produce("t", 0, one)
	damage(t, b, len(one)-4)
	require.Contains(t, string(c.fetch(fetchRequest(0)).RecordBatches), "pay !00")
	is(t, []string{"0:0-0*1"}, joinShare(t, b, "first").take(5))
}

func TestAFetchReportsADamagedOffloadedBatch(t *testing.T) {
	for _, inHeader := range []bool{false, true} {
		s, _ := startTiered(t, seglog.RemoteOptions{})
		key := testkit.Segments(t, logOf(t, s.dir))[1].Object
		data := slices.Clone(s.store.Objects()[key])
		position := bytes.Index(data, []byte("value"))
		if inHeader {
			position = lastOffsetDeltaAt
		}
		data[position]++
		s.store.Set(key, data)
		is(t, 0, firstOffset(t, s.fetch(patient(fetchRequest(0)))))
		is(t, 2, s.fetch(patient(fetchRequest(1))).ErrorCode)
	}
}
