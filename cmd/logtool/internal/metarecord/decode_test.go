package metarecord

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/brokermeta"
)

type example struct {
	topic, json string
	value       []byte
}

// examples returns what interop/java/MetadataRecords.java has encoded and decoded with Kafka's classes.
func examples(t *testing.T) (all []example) {
	text, err := os.ReadFile("testdata/records.tsv")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.TrimSpace(line), "\t")
		value, err := hex.DecodeString(cells[1])
		require.NoError(t, err)
		all = append(all, example{cells[0], cells[2], value})
	}
	require.NotEmpty(t, all)
	return all
}

func TestEveryTypeAndVersionIsDecodedAsKafkaDoes(t *testing.T) {
	seen := map[string]bool{}
	for _, e := range examples(t) {
		r, err := Decode(e.topic, e.value)
		require.NoError(t, err)
		require.Equal(t, e.json, string(r.JSON))
		require.Empty(t, r.UnknownTags)
		seen[fmt.Sprint(e.topic, e.value[1], e.value[2])] = true
	}
	for topic, types := range layouts {
		for number, l := range types {
			for version := range l.newest + 1 {
				require.True(t, seen[fmt.Sprint(topic, number, version)], "Kafka has no version %d of %s", version, l.name)
			}
		}
	}
}

func TestAnUnknownFrameTypeOrVersionStaysBytes(t *testing.T) {
	for _, value := range [][]byte{{}, {1}, {2, 20, 0, 0}, {1, 99, 0, 0}, {1, 20, 1, 0}} {
		r, err := Decode(brokermeta.MetadataTopic, value)
		require.NoError(t, err)
		require.Nil(t, r.JSON, "%x", value)
	}
}

func TestAnUnknownTagIsReported(t *testing.T) {
	r, err := Decode(brokermeta.MetadataTopic, []byte{1, 23, 0, 2, 0, 2, 2, 'a', 7, 1, 0xff})
	require.NoError(t, err)
	require.Equal(t, `{"type":"BEGIN_TRANSACTION_RECORD","version":0,"data":{"name":"a"}}`, string(r.JSON))
	require.Equal(t, []uint32{7}, r.UnknownTags)
}

func TestADamagedRecordIsAnErrorOrValidJSON(t *testing.T) {
	hugeLength := []byte{0xff, 0xff, 0xff, 0xff, 0x07}
	for _, e := range examples(t) {
		_, err := Decode(e.topic, append(slices.Clone(e.value), 0))
		require.ErrorContains(t, err, "left over")
		for i := 3; i < len(e.value); i++ {
			_, err := Decode(e.topic, e.value[:i])
			require.Error(t, err)
			for _, other := range [][]byte{{0}, {0xff}, hugeLength} {
				r, err := Decode(e.topic, slices.Concat(e.value[:i], other, e.value[i+1:]))
				require.Equal(t, err == nil, json.Valid(r.JSON), "%s", r.JSON)
			}
		}
	}
}
