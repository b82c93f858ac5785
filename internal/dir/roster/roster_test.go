package roster_test

import (
	"cmp"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

var (
	orders         = roster.Name{Topic: "orders"}
	ownID, another = [16]byte{1}, [16]byte{2}
)

// dir implements roster.Dir.
type dir struct {
	path      string
	has       map[roster.Name]bool
	doubtful  bool
	shareKeys [][]byte
}

func newDir(t *testing.T, listed map[string]partitionlist.Entry) *dir {
	d := &dir{path: t.TempDir(), has: map[roster.Name]bool{}}
	list, err := partitionlist.Read(vfs.OS, d.path)
	require.NoError(t, err)
	require.NoError(t, list.Change(slices.Collect(maps.Keys(listed)), func(name string, _ partitionlist.Entry) partitionlist.Entry { return listed[name] }))
	return d
}

func (d *dir) Has(name roster.Name) bool    { return d.has[name] }
func (d *dir) IsLive(name roster.Name) bool { return d.has[name] }
func (d *dir) Count() (int, bool)           { return len(d.has), d.doubtful }

func (d *dir) AddAbsent(name roster.Name, _ [16]byte, _ error) bool {
	d.has[name] = true
	return true
}

func (d *dir) ShareKeys() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for _, key := range d.shareKeys {
			if !yield(key, nil) {
				return
			}
		}
	}
}

// folder creates a subdirectory with empty files. An id that is not zero goes into partition.metadata.
func (d *dir) folder(t *testing.T, name string, id [16]byte, files ...string) {
	path := filepath.Join(d.path, name)
	require.NoError(t, os.MkdirAll(path, 0o755))
	for _, file := range files {
		require.NoError(t, os.WriteFile(filepath.Join(path, file), nil, 0o644))
	}
	if id != [16]byte{} {
		require.NoError(t, checkpoint.WritePartitionMetadata(vfs.OS, filepath.Join(path, layout.PartitionMetadataName), checkpoint.PartitionMetadata{TopicID: id}))
	}
}

func (d *dir) load(t *testing.T, found roster.Found) *roster.Roster {
	for _, p := range found.Partitions {
		d.has[p.Name] = true
	}
	found.Logger = slog.New(slog.DiscardHandler)
	r := roster.New(vfs.OS, d.path, false, d)
	require.NoError(t, r.Load(found))
	return r
}

func (d *dir) stored(t *testing.T, name string) partitionlist.Entry {
	list, err := partitionlist.Read(vfs.OS, d.path)
	require.NoError(t, err)
	return list.Get(name)
}

// store is a claimed store with the named logs.
type store []string

func (s store) Logs() []string      { return s }
func (s store) Origin() tier.Origin { return tier.Origin{History: "claimed"} }

func (s store) Copy(name string) (*backup.Copy, bool) {
	if !slices.Contains(s, name) {
		return nil, true
	}
	return &backup.Copy{Folder: backup.Folder{Log: &backup.Log{End: 10}}}, true
}

func entry(state partitionlist.State, id [16]byte) partitionlist.Entry {
	return partitionlist.Entry{State: state, TopicID: id}
}

func TestWhichPartitionsMustExist(t *testing.T) {
	const absent, empty, whole, renamed = 0, 1, 2, 3 // the partition's directory
	var none [16]byte
	present := entry(partitionlist.Present, ownID)
	for _, tt := range []struct {
		name    string
		listed  partitionlist.Entry
		folder  int
		id      [16]byte
		store   store // nil if the directory does not ship
		brokers bool

		want    partitionlist.Entry
		dropped bool // the directory no longer has the partition
		refusal error
	}{
		{name: "as listed", listed: present, folder: whole, id: ownID, want: present},
		{name: "new", folder: whole, id: ownID, want: present},
		{name: "its creation was interrupted", folder: empty},
		{name: "it has gained an id", listed: entry(partitionlist.Present, none), folder: whole, id: ownID, want: present},
		{name: "that of another topic", listed: present, folder: whole, id: another, want: present, refusal: roster.ErrOtherTopic},
		{name: "absent without a store", listed: present, want: entry(partitionlist.Lost, ownID), dropped: true},
		{name: "lost, and put back", listed: entry(partitionlist.Lost, ownID), folder: whole, id: ownID, want: present},
		{name: "absent with a store", listed: present, store: store{}, want: present, refusal: roster.ErrAbsent},
		{name: "only the store knows it", store: store{"orders-0"}, want: entry(partitionlist.Present, none), refusal: roster.ErrAbsent},
		{name: "an empty mount point", listed: present, folder: empty, store: store{"orders-0"}, want: present, refusal: roster.ErrAbsent},
		{name: "empty, and the store has no records", listed: present, folder: empty, store: store{}, want: present},
		{name: "deleted by another program", listed: present, folder: renamed, id: ownID, want: entry(partitionlist.Gone, ownID), dropped: true},
		{name: "the same with a store", listed: present, folder: renamed, id: ownID, store: store{}, want: entry(partitionlist.Deleted, ownID), dropped: true},
		{name: "the leftover is of an earlier topic", listed: present, folder: renamed, id: another, want: entry(partitionlist.Lost, ownID), dropped: true},
		{name: "its deletion is not shipped", listed: entry(partitionlist.Deleted, ownID), store: store{"orders-0"}, want: entry(partitionlist.Deleted, ownID), dropped: true},
		{name: "created again before that", listed: entry(partitionlist.Deleted, ownID), folder: whole, id: another, store: store{"orders-0"}, want: entry(partitionlist.Replaced, another)},
		{name: "back after its deletion", listed: entry(partitionlist.Discarded, ownID), folder: whole, id: ownID, store: store{}, want: entry(partitionlist.Discarded, ownID), refusal: roster.ErrDiscarded},
		{name: "deleted by a broker", listed: entry(partitionlist.Present, none), brokers: true, dropped: true},
		{name: "a broker has the ids", folder: whole, id: ownID, brokers: true, want: entry(partitionlist.Present, none)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newDir(t, map[string]partitionlist.Entry{"orders-0": tt.listed})
			found := roster.Found{Brokers: tt.brokers, Ships: tt.store != nil}
			if found.Ships {
				found.Store = tt.store
			}
			p := roster.Partition{Name: orders, TopicID: tt.id, HighWatermark: -1}
			switch tt.folder {
			case empty:
				d.folder(t, "orders-0", tt.id)
				found.Partitions = []roster.Partition{p}
			case whole:
				d.folder(t, "orders-0", tt.id, layout.LogName(0))
				found.Partitions = []roster.Partition{p}
			case renamed:
				d.folder(t, "orders-0.1-delete", tt.id, layout.LogName(0))
				found.Leftovers = map[roster.Name]string{orders: "orders-0.1-delete"}
			case absent:
			}

			r := d.load(t, found)

			require.Equal(t, tt.want, d.stored(t, "orders-0"))
			require.Equal(t, !tt.dropped, d.has[orders])
			if len(found.Partitions) > 0 {
				p = found.Partitions[0]
			}
			require.ErrorIs(t, r.Check(p), tt.refusal)
		})
	}
}

func TestTheMajorityDecidesTheIDOfAnUnlistedServedTopic(t *testing.T) {
	d := newDir(t, nil)
	d.folder(t, ".", [16]byte{}, layout.ServerStateName)
	var found roster.Found
	for n, id := range [][16]byte{another, ownID, ownID} {
		name := roster.Name{Topic: "orders", N: int32(n)}
		d.folder(t, name.String(), id, layout.LogName(0))
		found.Partitions = append(found.Partitions, roster.Partition{Name: name, TopicID: id})
	}
	r := d.load(t, found)
	require.Equal(t, ownID, found.Partitions[0].TopicID)
	require.ErrorIs(t, r.Check(found.Partitions[0]), roster.ErrOtherTopic)
	require.NoError(t, r.Check(found.Partitions[1]))
}

func TestADeletionIsListedUntilTheStoreHasIt(t *testing.T) {
	d := newDir(t, nil)
	d.folder(t, "orders-0", ownID, layout.LogName(0))
	r := d.load(t, roster.Found{Ships: true, Store: store{}, Partitions: []roster.Partition{{Name: orders, TopicID: ownID}}})
	deleted := func(continuous bool) map[string]bool {
		var m backup.Capture
		r.DescribeAbsent(&m, continuous)
		return m.Deleted
	}

	undo, err := r.RecordDeleted([]roster.Name{orders})
	require.NoError(t, err)
	undo([]roster.Name{orders})
	require.Empty(t, deleted(true))

	_, err = r.RecordDeleted([]roster.Name{orders})
	require.NoError(t, err)
	r.RecordShipped(nil, func(roster.Name) bool { return true })
	require.Equal(t, map[string]bool{"orders-0": true}, deleted(true))

	r.RecordShipped(deleted(true), nil)
	require.Empty(t, deleted(true))
	require.Equal(t, map[string]bool{"orders-0": true}, deleted(false), "another store may still have it")
}

func TestALostDirectoryThatReturnsIsNoticed(t *testing.T) {
	d := newDir(t, map[string]partitionlist.Entry{"orders-0": entry(partitionlist.Present, ownID)})
	r := d.load(t, roster.Found{})
	require.Equal(t, []int32{0}, r.Lost("orders"))
	require.Equal(t, ownID, r.LostTopicID("orders"))

	d.has[orders] = true
	d.folder(t, "orders-0", ownID, layout.LogName(0), layout.RecreatedName)
	require.NoError(t, r.RecordCreated([]roster.Name{orders}, ownID))
	for _, want := range []bool{false, true} {
		returned, err := r.HasReturned(orders)
		require.NoError(t, err)
		require.Equal(t, want, returned)
		require.NoError(t, os.RemoveAll(filepath.Join(d.path, "orders-0", layout.RecreatedName)))
	}
}

func TestWhichDeletionsArePruned(t *testing.T) {
	for _, tt := range []struct {
		name    string
		deleted int
		refer   func(*dir)
		kept    bool
	}{
		{name: "nothing refers to it", refer: func(*dir) {}},
		{name: "there are few", deleted: 10, refer: func(*dir) {}, kept: true},
		{name: "a deletion may not be durable", refer: func(d *dir) { d.doubtful = true }, kept: true},
		{name: "it is being created", refer: func(d *dir) { d.has[orders] = true }, kept: true},
		{name: "a share group has a state", refer: func(d *dir) { d.shareKeys = [][]byte{slices.Concat([]byte("group"), ownID[:], []byte{0})} }, kept: true},
		{name: "a checkpoint has it", refer: func(d *dir) {
			require.NoError(t, checkpoint.WriteOffsets(vfs.OS, filepath.Join(d.path, layout.RecoveryPointName), []checkpoint.OffsetEntry{{Topic: "orders", Offset: 5}}))
		}, kept: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			listed := map[string]partitionlist.Entry{}
			for n := range cmp.Or(tt.deleted, 100) {
				listed[fmt.Sprint("orders-", n)] = entry(partitionlist.Gone, ownID)
			}
			d := newDir(t, listed)
			r := d.load(t, roster.Found{})
			tt.refer(d)
			r.Prune()
			require.Equal(t, tt.kept, d.stored(t, "orders-0").State == partitionlist.Gone)
		})
	}
}

func TestADirectoryDoesNotOpenWithoutASettingsFileThatItHad(t *testing.T) {
	d := newDir(t, nil)
	d.folder(t, ".", [16]byte{}, layout.ServerStateName)
	d.load(t, roster.Found{})
	require.NoError(t, os.Remove(filepath.Join(d.path, layout.ServerStateName)))
	require.ErrorContains(t, roster.New(vfs.OS, d.path, false, d).Load(roster.Found{}), "is absent, and with it the cluster id")
	require.NoError(t, roster.New(vfs.OS, d.path, true, d).Load(roster.Found{}), "a reader applies no defaults")
}
