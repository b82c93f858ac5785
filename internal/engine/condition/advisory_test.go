package condition

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheLinesAndTheMemoryOfAdvisoriesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Board
		var out strings.Builder
		log := b.Logger(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range int64(100) {
			Overtaken(log, "g", "t", 0, i, i+1)
		}
		require.Equal(t, 1, strings.Count(out.String(), "\n"))
		require.Contains(t, texts(&b)[0], "last_offset=99")
		for n := range int32(1000) {
			Overtaken(log, "g", "t", 1+n, 0, 1)
		}
		require.Equal(t, subjectsPerMinute, strings.Count(out.String(), "\n"))
		require.Contains(t, out.String(), "skipped_lines=99")
		time.Sleep(Recent)
		Overtaken(log, "\x1b[2J", "t", 0, 0, 1)
		require.Len(t, b.entries, 1)
		require.NotContains(t, texts(&b)[0], "\x1b")
	})
}
