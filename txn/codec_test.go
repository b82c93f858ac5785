package txn

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func kafkaRecords(t testing.TB) []seglog.Record {
	return testkit.ReadAll(t, testkit.OpenLog(t, testkit.Kafka("4.3.1", Topic+"-0"), seglog.Options{ReadOnly: true}), 0)
}

func TestKafkasRecordsAreEncodedByteForByte(t *testing.T) {
	states := map[State]bool{}
	for i, r := range kafkaRecords(t) {
		id, _, err := parseKey(r.Key)
		require.NoError(t, err)
		require.Equal(t, r.Key, appendKey(nil, id))
		m, err := parseValue(id, r.Value)
		require.NoError(t, err)
		require.Equal(t, r.Value, m.appendValue(nil))
		if states[m.State] = true; i == 1 { // as Kafka's dump tool shows it
			require.Equal(t, []any{"txn-a", int64(2), time.Minute, Ongoing, []TopicPartition{{Topic: "txn"}}, int64(1796005604993)},
				[]any{m.ID, m.ProducerID, m.Timeout, m.State, m.Partitions, m.Updated})
		}
	}
	require.Len(t, states, 6)
}

func TestValueOfVersion0(t *testing.T) {
	b, err := hex.DecodeString("0000" + "0000000000000007" + "0003" + "000003e8" + "02" +
		"00000001" + "000161" + "00000002" + "00000001" + "00000000" + "0000000000000009" + "0000000000000008")
	require.NoError(t, err)
	want := newMetadata("p")
	want.ProducerID, want.Epoch, want.Timeout, want.State = 7, 3, time.Second, PrepareCommit
	want.Partitions, want.Updated, want.Started = []TopicPartition{a0, a1}, 9, 8
	m, err := parseValue("p", b)
	require.NoError(t, err)
	require.Equal(t, want, m)
	for n := range b {
		_, err := parseValue("p", b[:n])
		require.ErrorIs(t, err, seglog.ErrCorrupt)
	}
}

func FuzzValue(f *testing.F) {
	for _, r := range kafkaRecords(f)[:8] {
		f.Add(r.Value)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := parseValue("p", b); err == nil {
			again, err := parseValue("p", m.appendValue(nil))
			require.NoError(t, err)
			require.Equal(t, m, again)
		}
	})
}
