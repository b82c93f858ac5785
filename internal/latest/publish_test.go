package latest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeysAreSortedByTheirBytes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var all []keyed[int]
	var want, got []string
	for range 20_000 {
		key := strings.Repeat("p", []int{0, 7, 8, 60, 100}[random.IntN(5)])
		for range random.IntN(12) {
			key += []string{"\x00", "\x00", "p", "\xff"}[random.IntN(4)]
		}
		all, want = append(all, keyed[int]{key: key}), append(want, key)
	}
	sortByKey(all)
	for _, k := range all {
		got = append(got, k.key)
	}
	slices.Sort(want)
	require.Equal(t, want, got)
}
