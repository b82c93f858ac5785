package keyindex_test

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// model is a log in a slice. Each record is a batch, and its timestamp is a number that no other batch has.
type model struct {
	records []record.Record
	view    keyindex.View // with the changes since the last Look
	batches int64
	read    int // the number of records that the index has read

	dir    string
	places *segment.Places
	index  *keyindex.Index
}

func newModel(t *testing.T, mapped bool) *model {
	m := &model{dir: t.TempDir()}
	if places := segment.NewPlaces(64 << 20); mapped && places != nil {
		places.KeepMappings()
		m.places = places
	}
	m.open()
	t.Cleanup(func() { m.index.Close() })
	return m
}

// open starts a new index on the files, as after a crash. It is not told of earlier changes.
func (m *model) open() {
	if m.index != nil {
		m.index.Close()
	}
	m.Look()
	m.index = keyindex.New(vfs.OS, m.dir, m, m.places)
}

func (m *model) Look() keyindex.View {
	v := m.view
	m.view = keyindex.View{Start: v.Start, End: v.End, Cut: math.MaxInt64, OnlyGrown: true}
	return v
}

func (m *model) Unchanged() bool { return m.view.OnlyGrown }
func (m *model) Writable() bool  { return true }

func (m *model) place(offset int64) int {
	return sort.Search(len(m.records), func(i int) bool { return m.records[i].Offset >= offset })
}

func (m *model) Records(_ context.Context, from, to int64) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for _, r := range m.records[m.place(from):m.place(to)] {
			if m.read++; !yield(r, nil) {
				return
			}
		}
	}
}

func (m *model) BatchID(offset int64) (keyindex.BatchID, error) {
	if i := m.place(offset); i < len(m.records) {
		return keyindex.BatchID{CRC: uint32(m.records[i].Timestamp), Size: 1}, nil
	}
	return keyindex.BatchID{}, nil
}

func (m *model) append(key, value []byte) {
	m.batches++
	m.records = append(m.records, record.Record{Offset: m.view.End, Timestamp: m.batches, Key: key, Value: value})
	m.view.End++
}

func (m *model) files(t *testing.T) []string {
	files, err := filepath.Glob(filepath.Join(m.dir, "*.keyindex"))
	require.NoError(t, err)
	return files
}

// find returns the offsets of all pages of a query.
func (m *model) find(t *testing.T, q keyindex.Query) (all []int64) {
	for {
		page, err := m.index.Find(t.Context(), &q, nil)
		require.NoError(t, err)
		if len(page) == 0 {
			return all
		}
		all = append(all, page...)
	}
}

// scan is find without the index.
func (m *model) scan(q keyindex.Query) (all []int64) {
	for _, r := range m.records[m.place(q.From):m.place(q.To)] {
		if r.Key != nil && bytes.Equal(r.Key, q.Key) {
			all = append(all, r.Offset)
		}
	}
	if q.NewestFirst {
		slices.Reverse(all)
	}
	return all
}

// filler makes a run end after 64 records.
var filler = make([]byte, 1<<20)

func TestTheIndexFindsWhatAScanFinds(t *testing.T) {
	keys := [][]byte{nil, {}}
	for i := range 12 {
		keys = append(keys, fmt.Appendf(nil, "key %d", i))
	}
	for seed := range level.Seeds(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, m := rand.New(rand.NewPCG(seed, 1)), newModel(t, seed%2 == 0)
			anyOffset := func() int64 { return m.view.Start + rng.Int64N(m.view.End-m.view.Start+1) }
			for step := range 150 {
				switch action := rng.IntN(14); action {
				default:
					count, value := 60, filler
					if action == 13 { // several blocks in one run
						count, value = 1500, nil
					}
					for range rng.IntN(count) {
						m.append(keys[rng.IntN(len(keys))], value)
					}
				case 0: // a truncation
					m.view.End = max(anyOffset(), anyOffset())
					m.records, m.view.Cut, m.view.OnlyGrown = m.records[:m.place(m.view.End)], min(m.view.Cut, m.view.End), false
				case 1: // retention
					m.view.Start = min(anyOffset(), anyOffset())
					m.records, m.view.OnlyGrown = m.records[m.place(m.view.Start):], false
				case 2: // compaction
					below := anyOffset()
					m.records = slices.DeleteFunc(m.records, func(r record.Record) bool { return r.Offset < below && rng.IntN(3) == 0 })
					m.view.Rewritten, m.view.OnlyGrown = true, false
				case 3:
					m.index.Flush()
					m.open()
				case 4:
					m.open()
				case 5: // a file is damaged or lost between two starts
					m.index.Flush()
					if m.open(); len(m.files(t)) > 0 {
						files := m.files(t)
						damage(t, rng, files[rng.IntN(len(files))])
					}
				case 6:
					_, err := m.index.Step(t.Context())
					require.NoError(t, err)
				}
				for range rng.IntN(3) {
					a, b := anyOffset(), anyOffset()
					q := keyindex.Query{Key: keys[1+rng.IntN(len(keys)-1)], From: min(a, b), To: max(a, b), NewestFirst: rng.IntN(2) == 0, Enough: rng.IntN(4)}
					if rng.IntN(2) == 0 {
						q.From, q.To = m.view.Start, m.view.End
					}
					// The index may still list an offset that compaction has emptied.
					found := slices.DeleteFunc(m.find(t, q), func(offset int64) bool {
						return q.From <= offset && offset < q.To && m.place(offset) == m.place(offset+1)
					})
					if want := m.scan(q); !slices.Equal(want, found) {
						t.Fatalf("step %d, %+v: found %v, want %v", step, q, found, want)
					}
				}
			}
		})
	}
}

func damage(t *testing.T, rng *rand.Rand, path string) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	switch kind := rng.IntN(4); {
	case kind == 0 || len(data) == 0:
		require.NoError(t, os.Remove(path))
		return
	case kind == 1:
		data = data[:rng.IntN(len(data))]
	default:
		data[rng.IntN(len(data))] ^= 1 << rng.IntN(8)
	}
	require.NoError(t, os.WriteFile(path, data, 0o644))
}

func TestAStartReadsOnlyTheRecordsThatNoFileCovers(t *testing.T) {
	m := newModel(t, false)
	for i := range 200 {
		m.append([]byte{byte(i % 50)}, filler)
	}
	require.Equal(t, []int64{7, 57, 107, 157}, m.find(t, keyindex.Query{Key: []byte{7}, To: 200}))
	m.index.Flush()
	require.Len(t, m.files(t), 4)

	m.open()
	m.append([]byte{7}, nil)
	m.read = 0
	require.Equal(t, []int64{7, 57, 107, 157, 200}, m.find(t, keyindex.Query{Key: []byte{7}, To: 201}))
	require.Equal(t, 1, m.read)
}

func TestPruneRemovesTheEntriesOfErasedRecordsFromTheFiles(t *testing.T) {
	m := newModel(t, true)
	for _, key := range []string{"kept", "erased", "kept", "erased", "kept"} {
		m.append([]byte(key), nil)
	}
	erased, kept := keyindex.Query{Key: []byte("erased"), To: 5}, keyindex.Query{Key: []byte("kept"), To: 5}
	require.Equal(t, []int64{1, 3}, m.find(t, erased))
	m.index.Flush()
	m.records = slices.DeleteFunc(m.records, func(r record.Record) bool { return string(r.Key) == "erased" })
	require.NoError(t, m.index.Prune(t.Context(), 1, 4))

	m.open()
	m.read = 0
	require.Empty(t, m.find(t, erased))
	require.Equal(t, []int64{0, 2, 4}, m.find(t, kept))
	require.Zero(t, m.read, "the answers must come from the file")
}
