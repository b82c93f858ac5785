package cli

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// Transactions of several producers overlap, and one never ends. The records are large enough
// that reading ahead and stepping back both take many rounds.
func TestCatKnowsWhatWasAbortedInBothDirections(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 4 << 20})
	require.NoError(t, err)
	random := rand.New(rand.NewPCG(3, 4))
	var want []string
	var sequences [5]int32
	var open [5][]int // indexes into want
	for i := range 400 {
		id := random.IntN(len(open))
		p := seglog.Producer{ID: int64(id), Sequence: sequences[id], Transactional: true}
		if id > 0 && len(open[id]) > 0 && random.IntN(3) == 0 {
			result := []seglog.TransactionResult{seglog.Commit, seglog.Abort}[random.IntN(2)]
			_, err := log.EndTransaction(p, result, nil)
			require.NoError(t, err)
			for _, line := range open[id] {
				if result == seglog.Abort {
					want[line] = "[aborted] " + want[line]
				}
			}
			open[id] = nil
			continue
		}
		size := 10 << 10
		if i < 60 { // more than reverseBytes together
			size = 450 << 10
		}
		at, err := log.Append([]seglog.Record{{Value: make([]byte, size)}}, &seglog.AppendOptions{Producer: &p})
		require.NoError(t, err)
		sequences[id]++
		open[id], want = append(open[id], len(want)), append(want, fmt.Sprintln(at.BaseOffset))
	}
	for _, line := range slices.Concat(open[:]...) {
		want[line] = "[open transaction] " + want[line]
	}
	require.NoError(t, log.Close())
	require.Equal(t, result{stdout: strings.Join(want, "")}, run(t, "cat", dir, "--uncommitted", "--format", `%a%o\n`))
	slices.Reverse(want)
	require.Equal(t, result{stdout: strings.Join(want, "")}, run(t, "cat", dir, "--uncommitted", "--format", `%a%o\n`, "--reverse"))
}
