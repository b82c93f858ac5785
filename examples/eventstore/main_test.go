package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestBookingContinuesWhileATransactionOfAnotherKeyIsOpen(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	events := testkit.OpenLog(t, t.TempDir(), seglog.Options{KeyIndex: true})
	other := testkit.Producer{T: t, Log: events, ID: 1, Txn: true}
	var want int64
	for _, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit} {
		other.Send(1)
		for _, amount := range []int64{100, -30, 0} {
			balance, err := book(ctx, events, []byte("ada"), amount)
			require.NoError(t, err)
			want += amount
			require.Equal(t, want, balance)
		}
		other.End(result)
	}
}
