package storefs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
)

const oldID, newID = "ZZZZZZZZZZZZZZZZZZZZZA", "AAAAAAAAAAAAAAAAAAAAAQ"

// cluster uploads segments to a store as brokers with Aiven's plugin do.
type cluster struct {
	t        *testing.T
	store    *simstore.Store
	uploads  int64
	warnings []string
}

// replica writes a log with Kafka's kind of indexes. Its batches have three records each, and depend only
// on their offset and on `epochOf`. It rolls before the given offsets, and ends at the last of them.
func (c *cluster) replica(epochOf func(offset int64) int32, rolls ...int64) *seglog.Log {
	l, err := seglog.Open(c.t.TempDir(), seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: 200, RetentionTime: -1})
	require.NoError(c.t, err)
	c.t.Cleanup(func() { l.Close() })
	for offset := int64(0); offset < rolls[len(rolls)-1]; {
		require.NoError(c.t, l.SetLeaderEpoch(epochOf(offset)))
		var batch []seglog.Record
		for range 3 {
			batch, offset = append(batch, seglog.Record{Timestamp: timeOf(offset), Value: valueOf(offset, l.LeaderEpoch())}), offset+1
		}
		_, err := l.AppendContext(c.t.Context(), batch, nil)
		if err == nil && slices.Contains(rolls, offset) {
			_, err = l.Roll()
		}
		require.NoError(c.t, err)
	}
	require.NoError(c.t, l.Sync())
	return l
}

func timeOf(offset int64) int64 { return 1000 + 10*offset - offset*7%50 }
func valueOf(offset int64, epoch int32) []byte {
	return fmt.Appendf(nil, "%d in epoch %d", offset, epoch)
}

// upload copies the segment at base to the folder TOPIC-ID/PARTITION, and returns its key.
func (c *cluster) upload(folder string, l *seglog.Log, base int64) string {
	segments, err := l.Segments()
	require.NoError(c.t, err)
	s := segments[slices.IndexFunc(segments, func(s seglog.SegmentInfo) bool { return s.BaseOffset == base })]
	read := func(name string, size int) []byte {
		data, err := os.ReadFile(filepath.Join(l.Dir(), name))
		require.NoError(c.t, err)
		return data[:size]
	}
	offsets, times := read(layout.OffsetIndexName(base), 8*s.IndexEntries), read(layout.TimeIndexName(base), 12*s.TimeIndexEntries)
	c.uploads++
	m := tier.Manifest{
		Version: "1", ChunkIndex: tier.ChunkIndex{Type: "fixed", OriginalFileSize: s.Size},
		Indexes: tier.ManifestIndexes{
			Offset: &tier.ManifestSection{Size: int32(len(offsets))}, Timestamp: &tier.ManifestSection{At: int32(len(offsets)), Size: int32(len(times))},
		},
		Metadata: &tier.Metadata{StartOffset: base, EndOffset: s.LastOffset, MaxTimestamp: s.MaxTimestamp, EventTimestamp: c.uploads, LeaderEpochs: map[int32]int64{}},
	}
	for b, err := range l.Batches(c.t.Context(), base, &seglog.IterOptions{To: s.NextOffset}) {
		require.NoError(c.t, err)
		if _, known := m.Metadata.LeaderEpochs[b.LeaderEpoch()]; !known {
			m.Metadata.LeaderEpochs[b.LeaderEpoch()] = b.BaseOffset()
		}
	}
	manifest, err := json.Marshal(m)
	require.NoError(c.t, err)
	key := fmt.Sprintf("%s/%020d-%022d", folder, base, c.uploads)
	c.store.Set(key+tier.LogSuffix, read(layout.LogName(base), int(s.Size)))
	c.store.Set(key+tier.IndexesSuffix, slices.Concat(offsets, times))
	c.store.Set(key+tier.ManifestSuffix, manifest)
	return key
}

const root = "s3://bucket/prefix"

// mount mounts the store, or one partition of it.
func (c *cluster) mount(client *simstore.Client, partition ...string) (*View, vfs.FS) {
	v := &View{
		Store: client, Root: root, ctx: c.t.Context(), reader: backup.NewReader(client, 0), below: partition, partitions: map[string]func() (*Partition, error){},
		warn: func(format string, args ...any) { c.warnings = append(c.warnings, fmt.Sprintf(format, args...)) },
	}
	v.cache = newCache(v.reader, 0)
	c.t.Cleanup(v.Close)
	fsys, err := v.Mount(vfs.OS)
	require.NoError(c.t, err)
	return v, fsys
}

// requireLog checks that a partition has exactly the given offsets: by a scan, by offset, by time, and as
// files. It returns the problems that Verify finds.
func (c *cluster) requireLog(name string, epochOf func(int64) int32, ranges ...[2]int64) []seglog.Problem {
	t, dir := c.t, root+"/"+name
	v, fsys := c.mount(c.store.Client(), name)
	l, err := seglog.Open(dir, seglog.Options{FS: fsys, ReadOnly: true, Remote: seglog.RemoteOptions{Store: v.Store}})
	require.NoError(t, err)
	defer l.Close()
	var offsets []int64
	var want, got []string
	for _, r := range ranges {
		for offset := r[0]; offset < r[1]; offset++ {
			offsets, want = append(offsets, offset), append(want, string(valueOf(offset, epochOf(offset))))
		}
	}
	for r, err := range l.Records(t.Context(), l.Offsets().Start, nil) {
		require.NoError(t, err)
		got = append(got, string(r.Value))
	}
	require.Equal(t, want, got)
	for i, offset := range offsets {
		r, err := l.Get(offset)
		require.NoError(t, err)
		require.Equal(t, want[i], string(r.Value))
		at, _, err := l.OffsetForTime(r.Timestamp)
		require.NoError(t, err)
		require.Equal(t, offsets[slices.IndexFunc(offsets, func(o int64) bool { return timeOf(o) >= r.Timestamp })], at.Offset)
	}
	for _, s := range v.Partition(dir).Segments {
		largest := int64(-1)
		for offset := s.BaseOffset; offset <= s.LastOffset; offset++ {
			largest = max(largest, timeOf(offset))
		}
		require.Equal(t, largest, s.MaxTimestamp)
	}
	flat, err := Flatten(t.Context(), fsys, dir, v.Partition(dir), v.Store, 0)
	require.NoError(t, err)
	defer flat.Close()
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{FS: flat})
	require.NoError(t, err)
	require.EqualValues(t, len(want), report.Records)
	return append(v.TakeDamage(), report.Problems...)
}

func epochZero(int64) int32 { return 0 }

func TestUploadsOfSeveralLeadersAreJoined(t *testing.T) {
	for seed := range uint64(8) {
		c, random := &cluster{t: t, store: simstore.New()}, rand.New(rand.NewPCG(seed, 0))
		const end = 240
		epochOf := func(offset int64) int32 { return int32(offset / 75) }
		var replicas [3]*seglog.Log
		var rolls [3][]int64
		for i := range replicas {
			for at := int64(0); at < end; at += 3 * (1 + random.Int64N(20)) {
				rolls[i] = append(rolls[i], at)
			}
			rolls[i] = append(rolls[i], end)
			replicas[i] = c.replica(epochOf, rolls[i]...)
		}
		// A leader uploads its segment that holds the next offset, or repeats an earlier one.
		for next := int64(0); next < end; {
			leader := random.IntN(3)
			i, _ := slices.BinarySearch(rolls[leader], max(0, next-random.Int64N(2)*20)+1)
			c.upload("orders-"+newID+"/0", replicas[leader], rolls[leader][i-1])
			next = max(next, rolls[leader][i])
		}
		require.Empty(t, c.requireLog("orders-0", epochOf, [2]int64{0, end}), "seed %d", seed)
		require.Empty(t, c.warnings)
	}
}

func TestAfterAnUncleanElectionTheLaterEpochWins(t *testing.T) {
	c := &cluster{t: t, store: simstore.New()}
	epochOf := func(offset int64) int32 { return int32(min(offset/45, 1)) }
	old, elected := c.replica(epochZero, 60, 120), c.replica(epochOf, 30, 90)
	c.upload("orders-"+newID+"/0", old, 0)
	c.upload("orders-"+newID+"/0", old, 60)
	c.upload("orders-"+newID+"/0", elected, 30)
	require.Empty(t, c.requireLog("orders-0", epochOf, [2]int64{0, 90}))
}

func TestGapsAndUnusableUploadsAreReported(t *testing.T) {
	c := &cluster{t: t, store: simstore.New()}
	l := c.replica(epochZero, 30, 60, 90, 120, 150, 180)
	keys := map[int64]string{}
	for _, base := range []int64{0, 30, 90, 120, 150} {
		keys[base] = c.upload("orders-"+newID+"/0", l, base)
	}
	require.NoError(t, c.store.Client().Delete(t.Context(), keys[150]+tier.ManifestSuffix, keys[0]+tier.IndexesSuffix))
	problems := c.requireLog("orders-0", epochZero, [2]int64{30, 60}, [2]int64{90, 150})
	require.Equal(t, []string{"orders-0: the store lacks offsets 60 to 89"}, c.warnings)
	require.Len(t, problems, 2)
	require.Equal(t, "its .indexes object is missing", problems[0].Detail)
	require.Equal(t, seglog.Damage, problems[1].Severity)
	require.Contains(t, problems[1].Detail, "offsets 60 to 89 are missing")
}

func TestATopicsNameStandsForItsLatestID(t *testing.T) {
	c := &cluster{t: t, store: simstore.New()}
	l := c.replica(epochZero, 30, 60)
	c.upload("orders-"+oldID+"/0", l, 30)
	c.upload("orders-"+oldID+"/1", l, 30)
	c.upload("orders-"+newID+"/0", l, 0)
	require.Empty(t, c.requireLog("orders-0", epochZero, [2]int64{0, 30}))
	require.Contains(t, c.warnings[0], "name it as the topic orders-"+oldID)
	require.Empty(t, c.requireLog("orders-"+oldID+"-1", epochZero, [2]int64{30, 60}))
	v, _ := c.mount(c.store.Client())
	require.ElementsMatch(t, []string{"orders-0", "orders-" + oldID + "-0", "orders-" + oldID + "-1"}, slices.Collect(maps.Keys(v.partitions)))

	v.below, v.partitions = []string{"orders-1"}, map[string]func() (*Partition, error){}
	_, err := v.Mount(vfs.OS)
	require.ErrorIs(t, err, ErrNothing, "only the deleted topic had this partition")
}

func TestOnePartitionIsFoundWithoutListingTheOthers(t *testing.T) {
	c := &cluster{t: t, store: simstore.New()}
	l := c.replica(epochZero, 30, 60)
	for _, topic := range []string{"a", "eu-orders", "orders", "orders-archive", "orders.old", "z"} {
		for _, n := range []int{0, 1, 10, 2} {
			folder := fmt.Sprintf("%s-%s/%d", topic, newID, n)
			if topic == "orders" && n == 1 || topic == "eu-orders" {
				c.upload(folder, l, 0)
				c.upload(folder, l, 30)
				continue
			}
			for i := range 25 {
				c.store.Set(fmt.Sprintf("%s/%020d-%s.log", folder, i, newID), bytes.Repeat([]byte{1}, i))
			}
		}
	}
	c.store.Set("orders-"+newID+"/", nil) // some tools store a folder as an object
	c.store.Page = 4
	client := c.store.Client()
	v, _ := c.mount(client, "orders-1")
	require.NotNil(t, v.Partition(root+"/orders-1"))
	require.Less(t, len(client.Requests()), 15)
	for _, r := range client.Requests() {
		require.True(t, r.Verb == "list" || r.Verb == "read" && strings.HasSuffix(r.Key, tier.ManifestSuffix), "%v", r)
	}
	c.store.Page = 1
	require.Empty(t, c.requireLog("orders-1", epochZero, [2]int64{0, 60}))
	require.Empty(t, c.requireLog("eu-orders-10", epochZero, [2]int64{0, 60}), `the key prefix "eu-"`)
}
