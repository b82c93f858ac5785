package interop

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
)

// franz-go's default partitioner for keys is that of Kafka's Java producer.
func TestPartitionForAgreesWithFranzGo(t *testing.T) {
	theirs := kgo.StickyKeyPartitioner(nil).ForTopic("orders")
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 20_000 {
		key, partitions := make([]byte, i%70), 1+random.IntN(1000)
		for j := range key {
			key[j] = byte(random.Uint32())
		}
		require.EqualValues(t, theirs.Partition(&kgo.Record{Key: key}, partitions), seglog.PartitionFor(key, int32(partitions)), "key %x", key)
	}
}
