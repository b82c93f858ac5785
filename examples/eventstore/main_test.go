package main

import (
	"bytes"
	"context"
	"path/filepath"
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

func TestAForgottenAccountLeavesNoTraceAndStartsAgain(t *testing.T) {
	ctx, gone, kept := t.Context(), []byte("ada-lovelace"), []byte("bob")
	events := testkit.OpenLog(t, t.TempDir(), seglog.Options{KeyIndex: true})
	requireBalance := func(account []byte, amount, want int64) {
		t.Helper()
		balance, err := book(ctx, events, account, amount)
		require.NoError(t, err)
		require.Equal(t, want, balance)
	}
	requireBalance(gone, 100, 100)
	requireBalance(kept, 7, 7)
	requireBalance(gone, -30, 70)

	erased, err := forget(ctx, events, gone)
	require.NoError(t, err)
	require.EqualValues(t, 2, erased)
	for _, name := range testkit.Names(t, events.Dir()) {
		require.False(t, bytes.Contains(testkit.ReadFile(t, filepath.Join(events.Dir(), name)), gone), name)
	}
	requireBalance(kept, 1, 8)
	requireBalance(gone, 5, 5)
}
