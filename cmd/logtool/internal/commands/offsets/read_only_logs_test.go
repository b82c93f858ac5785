package offsets

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

func TestOffsetsOfMissingPartitionsCostNoLookAtTheDisk(t *testing.T) {
	logs := newReadOnlyLogs(app.New(app.System()), nil)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if _, err := logs.Partition("gone", 7); err != seglog.ErrNoPartition {
			t.Error(err)
		}
	}))
}
