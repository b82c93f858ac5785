package cli

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
)

// The number of allocations stands for the work. Each key, and each entry of a listing or a checkpoint, takes at least one
// whenever it is handled. The test is not parallel, because the count is that of the process.
func TestTheWorkOfEraseIsLinear(t *testing.T) {
	const few, many, keys = 2, 200, 5000
	list := filepath.Join(t.TempDir(), "keys.txt")
	var lines []byte
	for i := range keys {
		lines = fmt.Appendln(lines, fmt.Sprint("customer-", i))
	}
	testkit.WriteFile(t, list, lines)
	stoppedAndServed(t, func(t *testing.T, start func(string) func() string) {
		work := func(partitions int) (oneKey, allKeys float64) {
			data := t.TempDir()
			succeeds(t, "topics", "create", data, "t", "--partitions", strconv.Itoa(partitions))
			appends(t, "customer-7:v\na:v\nb:v\nc:v\nstays:v\n", filepath.Join(data, "t-1"), "--key-delim", ":")
			start(data)
			count := func(args ...string) float64 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				out := succeeds(t, append([]string{"erase", data, "--topic", "t", "--yes"}, args...)...)
				runtime.ReadMemStats(&after)
				require.Contains(t, out, "erased 1 record in 1 partition")
				return float64(after.Mallocs - before.Mallocs)
			}
			// A server also allocates in the background, mostly soon after its start.
			oneKey = min(count("--key", "a"), count("--key", "b"), count("--key", "c"))
			allKeys = count("--keys-from", list)
			require.Equal(t, "stays|", keysIn(t, filepath.Join(data, "t-1")))
			return oneKey, allKeys
		}
		fewOne, fewAll := work(few)
		someOne, _ := work(many / 5)
		manyOne, manyAll := work(many)
		t.Log(fewOne, fewAll, someOne, manyOne, manyAll)
		require.Less(t, manyAll-manyOne, 3*(fewAll-fewOne), "the cost of the keys")
		margin := 1.2
		if strings.HasSuffix(t.Name(), "served") {
			margin = 2
		}
		require.Less(t, (manyOne-someOne)/(many-many/5), margin*(someOne-fewOne)/(many/5-few), "the cost of a further partition")
	})
}
