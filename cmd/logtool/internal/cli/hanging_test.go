package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
)

func TestTheCommandInTheErrorOfAHangingTransactionEndsIt(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"orders-0", "wal"} {
		log := testkit.OpenLog(t, filepath.Join(t.TempDir(), name), testkit.Quick)
		(&testkit.Producer{T: t, Log: log, ID: 7, Txn: true}).Send(1)
		testkit.Plain(t, log, 2)
		log = testkit.Reopen(t, log, testkit.Quick)
		_, err := log.Count(t.Context(), 0, nil)
		require.Error(t, err)
		_, command, _ := strings.Cut(err.Error(), "run: logtool ")
		testkit.CloseLog(t, log)

		succeeds(t, strings.Fields(command)...)
		require.Equal(t, []int64{1, 2}, testkit.Committed(t, testkit.OpenLog(t, log.Dir(), testkit.Quick)))
	}
}
