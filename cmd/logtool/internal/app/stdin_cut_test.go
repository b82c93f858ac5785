package app

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALineThatAnInterruptHasCutIsDropped(t *testing.T) {
	whole := strings.Repeat("a whole line\n", 400)
	for _, c := range []struct {
		input, want    string
		end, interrupt time.Duration
	}{
		{whole + "a who", whole, time.Second, 1150 * time.Millisecond},
		{"one\ntw", "one\n", time.Second, 1150 * time.Millisecond},
		{whole + "the last", whole + "the last\n", time.Second, 1250 * time.Millisecond},
		{whole, whole, time.Second, time.Second + 1},
		{"short", "short\n", time.Millisecond, 3 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.interrupt)
			defer cancel()
			r, w := io.Pipe()
			time.AfterFunc(c.end, func() { _ = w.Close() })
			var got string
			for block := range ReadBlocks(ctx, io.MultiReader(strings.NewReader(c.input), r), 1<<20) {
				require.NoError(t, block.Err)
				got += string(block.Text) + "\n"
			}
			require.Equal(t, c.want, got)
		})
	}
}
