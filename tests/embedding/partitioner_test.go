package embedding_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// The hashes are those of Kafka's UtilsTest.testMurmur2.
func TestPartitionForAgreesWithKafkasTestValues(t *testing.T) {
	for key, hash := range map[string]int32{
		"21":                         -973932308,
		"foobar":                     -790332482,
		"a-little-bit-long-string":   -985981536,
		"a-little-bit-longer-string": -1486304829,
		"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": -58897971,
		"abc": 479470107,
	} {
		for _, partitions := range []int32{1, 3, 50, math.MaxInt32} {
			require.Equal(t, (hash&math.MaxInt32)%partitions, seglog.PartitionFor([]byte(key), partitions), "%s of %d", key, partitions)
		}
	}
	require.EqualValues(t, -1, seglog.PartitionFor([]byte("abc"), 0))
	require.EqualValues(t, -1, seglog.PartitionFor([]byte("abc"), -3))
	require.Equal(t, seglog.PartitionFor([]byte{}, 50), seglog.PartitionFor(nil, 50))
}

func ExamplePartitionFor() {
	fmt.Println(seglog.PartitionFor([]byte("foobar"), 50))
	// Output: 16
}
