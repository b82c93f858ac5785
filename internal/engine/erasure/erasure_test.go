package erasure_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// batch returns a batch with one record for each key.
func batch(t *testing.T, opts record.BuilderOptions, keys ...string) record.Batch {
	builder := record.NewBuilder(opts)
	for _, key := range keys {
		require.NoError(t, builder.Append(record.Record{Key: []byte(key), Value: []byte("value")}))
	}
	data, err := builder.Build()
	require.NoError(t, err)
	b, err := record.Parse(data)
	require.NoError(t, err)
	return b
}

// selecting chooses a key, unless that is empty, and single offsets.
func selecting(t *testing.T, key string, offsets ...int64) *erasure.Selection {
	var keys [][]byte
	if key != "" {
		keys = [][]byte{[]byte(key)}
	}
	var ranges []erasure.Range
	for _, offset := range offsets {
		ranges = append(ranges, erasure.Range{First: offset, Next: offset + 1})
	}
	choice, err := erasure.NewChoice(keys, ranges)
	require.NoError(t, err)
	s := choice.Select()
	s.End = math.MaxInt64
	t.Cleanup(s.Close)
	return s
}

func TestAChoiceMustNameRecords(t *testing.T) {
	_, err := erasure.NewChoice(nil, nil)
	require.ErrorContains(t, err, "a key or a range of offsets")
	_, err = erasure.NewChoice([][]byte{{}, nil}, nil)
	require.ErrorContains(t, err, "Keys[1]")
	_, err = erasure.NewChoice(nil, []erasure.Range{{First: 0, Next: 9}, {First: 5, Next: 5}})
	require.ErrorContains(t, err, "Offsets[1]")
}

func TestRecordsAreChosenByKeyAndOffsetAndCountedOnce(t *testing.T) {
	s := selecting(t, "a", 13, 9)
	s.End = 14
	b := batch(t, record.BuilderOptions{BaseOffset: 10, Codec: record.Gzip}, "a", "b", "a", "c", "a")
	for range 2 {
		chosen, err := s.Choose(b)
		require.NoError(t, err)
		require.Equal(t, []int64{10, 12, 13}, chosen)
		require.EqualValues(t, 2, s.Found([]byte("a")))
	}
}

func TestMarkersAndOpenTransactionsAreRefused(t *testing.T) {
	const markerKey = "\x00\x00\x00\x01"
	opts := record.BuilderOptions{BaseOffset: 10, Producer: &record.Producer{ID: 7}, Transactional: true}
	data, s := batch(t, opts, "secret"), selecting(t, "secret")
	s.Open = map[int64]int64{7: 10}
	_, err := s.Choose(data)
	require.ErrorIs(t, err, erasure.ErrRefused)
	require.NotContains(t, err.Error(), "secret")
	s.Open[7] = 12 // a later transaction of that producer
	chosen, err := s.Choose(data)
	require.NoError(t, err)
	require.Equal(t, []int64{10}, chosen)

	opts.Control = true
	marker := batch(t, opts, markerKey)
	_, err = selecting(t, "", 10).Choose(marker)
	require.ErrorIs(t, err, erasure.ErrRefused)
	chosen, err = selecting(t, markerKey).Choose(marker)
	require.NoError(t, err)
	require.Empty(t, chosen)
}

// keyLog has a record for each byte, which is its key. The records from the offset `stable` on are not committed.
type keyLog struct {
	keys   string
	stable int64
}

func (keyLog) Stored(erasure.Range, func(record.Batch) error) error { return nil }

func (l keyLog) Where([][]byte) ([]erasure.Range, error) {
	return []erasure.Range{{Next: int64(len(l.keys))}}, nil
}

func (l keyLog) Records(r erasure.Range, visit func(*record.Record, bool) error) error {
	for offset := r.First; offset < r.Next; offset++ {
		if err := visit(&record.Record{Offset: offset, Key: []byte{l.keys[offset]}}, offset < l.stable); err != nil {
			return err
		}
	}
	return nil
}

func TestAnOlderValueNeverBecomesTheLatest(t *testing.T) {
	for _, c := range []struct {
		log     keyLog
		key     string
		offsets []int64
		refused bool
	}{
		{keyLog{"aba", 3}, "", []int64{2}, true},
		{keyLog{"aba", 3}, "", []int64{0}, false},
		{keyLog{"aba", 3}, "", []int64{1}, false},
		{keyLog{"aba", 3}, "", []int64{0, 2}, false},
		{keyLog{"aba", 3}, "a", []int64{2}, false},
		{keyLog{"aaa", 3}, "", []int64{1}, false},
		{keyLog{"aaa", 2}, "", []int64{1}, true}, // the newer value may yet abort
	} {
		err := selecting(t, c.key, c.offsets...).CheckLatest(c.log)
		if c.refused {
			require.ErrorIs(t, err, erasure.ErrRefused, "%+v", c)
			require.ErrorContains(t, err, fmt.Sprintf("without offset %d the older record at offset 0", c.offsets[0]))
		} else {
			require.NoError(t, err, "%+v", c)
		}
	}
}

func TestAFileBesideTheLogIsRemovedOnlyIfNothingElseIsLost(t *testing.T) {
	const cut, foreign = "00000000000000000000.log.cut", "notes.txt"
	holding := func(keys ...string) []byte { return batch(t, record.BuilderOptions{}, keys...).Bytes() }
	for _, c := range []struct {
		file    string
		content []byte
		want    string
	}{
		{"00000000000000000000.log", holding("secret"), "kept"}, // a segment is rewritten instead
		{cut, holding("secret", "secret"), "matching"},
		{cut, holding("other"), "kept"},
		{cut, holding("secret", "other"), "refused"},
		{cut, []byte("unreadable"), "doubtful"},
		{cut, []byte("unreadable, with a secret"), "refused"},
		{foreign, []byte("harmless"), "kept"},
		{foreign, holding("secret"), "refused"},
		{foreign, append(slices.Repeat([]byte("x"), 1<<20-3), "secret"...), "refused"}, // across two reads
		{foreign, []byte("\x1f\x8b compressed"), "doubtful"},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, c.file)
		require.NoError(t, os.WriteFile(path, c.content, 0o644))
		places, err := erasure.Listings{}.FindPlaces(vfs.OS, dir, erasure.NameDeleted)
		require.NoError(t, err)
		found, err := selecting(t, "secret").FindAside(vfs.OS, places.Files, keyLog{})
		if c.want == "refused" {
			require.ErrorIs(t, err, erasure.ErrRefused, "%s %.30q", c.file, c.content)
			continue
		}
		require.NoError(t, err)
		want := map[string]erasure.Aside{"matching": {Matching: []string{path}}, "doubtful": {Doubtful: []string{path}}}[c.want]
		require.Equal(t, want, found, "%s %.30q", c.file, c.content)
	}
}

func TestTopicsThatMayHaveCopiesAreFound(t *testing.T) {
	all := []string{"orders", "orders.mail.dead", "orders.mail.retry.2", "orders.eu", "orders2.mail.dead", "dlq.all", "failed", erasure.JobsTopic, "orders"}
	topics := erasure.NewCopyTopics(all, func(topic string) map[string]string {
		return map[string]string{"errors.deadletterqueue.group.enable": fmt.Sprint(topic == "failed")}
	})
	require.Equal(t, []string{erasure.JobsTopic, "dlq.all", "failed", "orders.mail.dead", "orders.mail.retry.2"}, topics.Of("orders"))
	require.Equal(t, []string{erasure.JobsTopic, "dlq.all"}, topics.Of("failed"))
}
