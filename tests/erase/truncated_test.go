package erase_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
)

func TestAReplicaAgreesOnTheOutcomeOfAnErasedTransactionThatWasTruncated(t *testing.T) {
	t.Parallel()
	for _, shape := range []string{". 7x 7x 7c .", ". 7x 7x 7a .", ". 7x | 7x . 7c", ". 7x . 7. 7a", ". 7x . 7x . 7c", ". 7x 7c 7x 7x 7c"} {
		for offset := int64(1); offset <= 4; offset++ {
			t.Run(fmt.Sprint(shape, " to ", offset), func(t *testing.T) {
				l, replica := shaped(t, unrolled, shape), emptyReplica(t)
				erase(t, l, byKey(victim))
				require.NoError(t, l.TruncateTo(offset))
				replicate(t, replica, l)
				appendShape(t, l, "7. . 7a .")
				replicate(t, replica, l)
				require.Equal(t, committed(t, l), committed(t, replica))
				require.Equal(t, testkit.Stable(t, l), testkit.Stable(t, replica))
			})
		}
	}
}
