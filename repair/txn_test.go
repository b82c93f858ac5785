package repair

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/txnindex"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// Old entries are kept as far as the log does not contradict them.
func TestOldEntriesOfATransactionIndexAreKeptIfTheLogAgrees(t *testing.T) {
	const producer = 7
	data := func(offset int64) record.Batch { return txnBatch(t, offset, producer) }
	marker := func(offset int64, kind record.ControlType) record.Batch {
		b, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{Offset: offset, ProducerID: producer, Marker: record.EndTxnMarker{Type: kind}})
		require.NoError(t, err)
		parsed, err := record.Parse(b)
		require.NoError(t, err)
		return parsed
	}
	entry := func(first, last, stable int64) txnindex.Entry {
		return txnindex.Entry{ProducerID: producer, FirstOffset: first, LastOffset: last, LastStableOffset: stable}
	}
	log := []record.Batch{data(10), marker(11, record.Commit), data(15), marker(16, record.Abort)}
	made := entry(15, 16, 17)
	for _, tt := range []struct {
		name string
		log  []record.Batch
		old  []txnindex.Entry
		want []txnindex.Entry
	}{
		{"none", log, nil, []txnindex.Entry{made}},
		{"the same", log, []txnindex.Entry{made}, []txnindex.Entry{made}},
		{"began in what was compacted away", log, []txnindex.Entry{entry(12, 16, 13)}, []txnindex.Entry{entry(12, 16, 13)}},
		{"began before the last one ended", log, []txnindex.Entry{entry(11, 16, 17)}, []txnindex.Entry{made}},
		{"began later than it did", log, []txnindex.Entry{entry(16, 16, 17)}, []txnindex.Entry{made}},
		{"stable beyond its marker", log, []txnindex.Entry{entry(15, 16, 18)}, []txnindex.Entry{made}},
		{"another producer's", log, []txnindex.Entry{{ProducerID: 8, FirstOffset: 15, LastOffset: 16, LastStableOffset: 17}}, []txnindex.Entry{made}},
		{"of no marker", log, []txnindex.Entry{entry(10, 11, 12), made}, []txnindex.Entry{made}},
		{"nothing left of it", log[3:], nil, nil},
		{"nothing left of it but an entry", log[3:], []txnindex.Entry{made}, []txnindex.Entry{made}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			disk := crashfs.New(crashfs.Options{})
			require.NoError(t, disk.MkdirAll("log", 0o755))
			require.NoError(t, writeWhole(disk, filepath.Join("log", layout.TxnIndexName(0)), encodeAborted(tt.old)))
			txns, err := newAbortedTxns(disk, "log", 0)
			require.NoError(t, err)
			require.NoError(t, txns.begin(disk, filepath.Join("log", layout.TxnIndexName(0))))
			for _, b := range tt.log {
				txns.batch(b)
			}
			require.Equal(t, !slices.Equal(tt.old, tt.want), txns.changed())
			require.Equal(t, tt.want, txns.takeEntries())
		})
	}
}

func txnBatch(t testing.TB, offset, producer int64) record.Batch {
	t.Helper()
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: offset, Transactional: true, Producer: &record.Producer{ID: producer}})
	require.NoError(t, b.Append(record.Record{Timestamp: offset}))
	encoded, err := b.Build()
	require.NoError(t, err)
	parsed, err := record.Parse(encoded)
	require.NoError(t, err)
	return parsed
}
