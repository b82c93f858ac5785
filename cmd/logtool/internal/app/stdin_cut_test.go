package app

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALineThatAnInterruptHasCutIsDropped(t *testing.T) {
	whole := strings.Repeat("a whole line\n", 400)
	for _, c := range []struct {
		input, want string
		interrupt   time.Duration // after the end of the input
	}{
		{whole + "a who", whole, 50 * time.Millisecond},
		{whole + "the last", whole + "the last\n", time.Second},
		{whole, whole, time.Nanosecond},
		{"short", "short\n", time.Nanosecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.interrupt)
			defer cancel()
			var got string
			for block := range ReadBlocks(ctx, strings.NewReader(c.input), 1<<20) {
				require.NoError(t, block.Err)
				got += string(block.Text) + "\n"
			}
			require.Equal(t, c.want, got)
		})
	}
}
