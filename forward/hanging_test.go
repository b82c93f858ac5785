package forward_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/testkit"
)

func TestTheForwarderReportsAHangingTransaction(t *testing.T) {
	central, path := newLink(t), t.TempDir()
	dir, log := open(t, path, nil)
	testkit.Plain(t, log, 1)
	(&testkit.Producer{T: t, Log: log, ID: 7, Txn: true}).Send(1)
	testkit.Plain(t, log, 1)
	require.NoError(t, dir.Close())

	dir, _ = open(t, path, nil)
	f := start(t, dir, central.url, forward.Options{})
	var hanging *seglog.HangingTransactionError
	require.ErrorAs(t, flush(t, f), &hanging)
	require.Equal(t, []string{"record 0"}, values(t, central.Dir()))
}
