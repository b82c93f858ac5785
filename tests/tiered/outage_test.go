package tiered_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// These tests use the synctest clock, which advances only while every goroutine is blocked. A call that
// takes zero time has therefore not waited.

func (w *twins) failReads(fault simstore.Fault) {
	w.client.SetFaults(func(r simstore.Request) simstore.Fault {
		if r.Verb == "read" && strings.HasPrefix(r.Key, "segments/") {
			return fault
		}
		return simstore.None
	})
}

// remoteReads has one call of each kind that needs the store.
func remoteReads(ctx context.Context, l *seglog.Log) []func() error {
	return []func() error{
		func() error { _, err := l.Get(1); return err },
		func() error { _, err := l.Read(0, 1<<20, nil); return err },
		func() error { _, _, err := l.OffsetForTimeContext(ctx, 0); return err },
		func() error {
			for _, err := range l.Records(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadCommitted, SkipDamaged: true}) {
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func TestUnavailableStoreReturnsARetriableError(t *testing.T) {
	for _, fault := range []simstore.Fault{simstore.Fail, simstore.FailAfter, simstore.Hang} {
		synctest.Test(t, func(t *testing.T) {
			w := newTwins(t, 1, 20_000)
			w.write(100, 2_000)
			w.offload()
			w.failReads(fault)
			for i, read := range remoteReads(t.Context(), w.tiered) {
				began, err := time.Now(), read()
				require.ErrorIs(t, err, seglog.ErrRemoteUnavailable, "read %d, fault %d", i, fault)
				require.ErrorContains(t, err, "segments/")
				require.NotErrorIs(t, err, seglog.ErrOffsetOutOfRange)
				require.NotErrorIs(t, err, seglog.ErrCorrupt)
				require.True(t, seglog.KafkaErrorOf(err).Retriable)
				require.LessOrEqual(t, time.Since(began), 30*time.Second)
			}
			w.client.SetFaults(nil)
			time.Sleep(time.Minute) // the requests that hang are cancelled
			w.requireSameReads(w.tiered)
		})
	}
}

// Each step has its own context, and one that has failed can be repeated.
func TestACursorContinuesAfterAnOutageOfTheStore(t *testing.T) {
	for _, backward := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newTwins(t, 1, 400_000)
			w.write(1_000, 20_000)
			w.offload()
			want := testkit.ReadAll(t, w.local, seglog.FromStart)
			c := w.tiered.Cursor(&seglog.IterOptions{Isolation: seglog.ReadUncommitted})
			defer c.Close()
			step := c.Next
			if backward {
				step = c.Prev
				slices.Reverse(want)
			}
			outages := map[simstore.Fault]error{simstore.Hang: context.DeadlineExceeded, simstore.Fail: seglog.ErrRemoteUnavailable}
			try := func(limit time.Duration) bool {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				return step(ctx)
			}
			fault, failures := simstore.Hang, 0
			w.failReads(fault)
			for _, r := range want {
				if !try(map[simstore.Fault]time.Duration{simstore.Hang: time.Second, simstore.Fail: time.Hour}[fault]) {
					require.ErrorIs(t, c.Err(), outages[fault])
					w.client.SetFaults(nil)
					time.Sleep(time.Minute) // the requests that hang are cancelled
					require.True(t, try(time.Hour), "%v", c.Err())
					fault, failures = simstore.Fail, failures+1
					w.failReads(fault)
				}
				testkit.RequireSame(t, r, c.Record())
			}
			require.Greater(t, failures, 1)
			w.client.SetFaults(nil)
			require.False(t, try(time.Hour))
			require.NoError(t, c.Err())
		})
	}
}

func TestHangingStoreBlocksOnlyRemoteReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, 2, 20_000) // with records that are newer than the markers
		w.write(100, 2_000)
		local := w.offload().LocalStart
		w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Hang })
		ctx, cancel := context.WithCancel(t.Context())
		reads := remoteReads(ctx, w.tiered)
		errs := make(chan error, len(reads))
		for _, read := range reads {
			go func() { errs <- read() }()
		}
		synctest.Wait()

		began := time.Now()
		w.write(50, 2_000)
		require.NoError(t, w.tiered.Sync())
		require.Equal(t, contents(t, w.local, local, seglog.ReadCommitted), contents(t, w.tiered, local, seglog.ReadCommitted))
		w.requireSameTime(w.tiered, w.now-5)
		require.NoError(t, w.tiered.TruncateTo(w.tiered.Offsets().End-1))
		_, err := w.tiered.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.NotEmpty(t, testkit.Segments(t, w.tiered))
		require.Empty(t, errs)

		cancel()
		require.ErrorIs(t, <-errs, context.Canceled)
		require.ErrorIs(t, <-errs, context.Canceled)
		w.client.SetFaults(nil)
		require.NoError(t, w.tiered.Close())
		require.ErrorIs(t, <-errs, seglog.ErrClosed)
		require.ErrorIs(t, <-errs, seglog.ErrClosed)
		require.Zero(t, time.Since(began))
	})
}

func TestNoWaitReadIsNotifiedOfRecordsOrAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, 3, 20_000)
		w.write(200, 2_000)
		w.offload()
		ready := make(chan struct{}, 1)
		w.tiered.Notify(ready)
		opts := &seglog.ReadOptions{NoWait: true, KeepAborted: true}
		fetch := func(offset int64) (seglog.ReadResult, error) {
			for {
				began := time.Now()
				res, err := w.tiered.Read(offset, 5_000, opts)
				require.Zero(t, time.Since(began))
				if err != nil || !res.Pending {
					return res, err
				}
				require.Equal(t, seglog.ReadResult{NextOffset: offset, Pending: true, Offsets: w.tiered.Offsets()}, res)
				<-ready
			}
		}
		w.failReads(simstore.Fail)
		_, err := fetch(0)
		require.ErrorIs(t, err, seglog.ErrRemoteUnavailable)

		w.client.SetFaults(nil)
		w.store.Latency = 20 * time.Millisecond
		for offset := int64(0); offset < w.local.Offsets().End; {
			got, err := fetch(offset)
			require.NoError(t, err)
			want, err := w.local.Read(offset, len(got.Batches), opts)
			require.NoError(t, err)
			require.Equal(t, []any{want.NextOffset, want.Aborted}, []any{got.NextOffset, got.Aborted})
			offset = got.NextOffset
		}
	})
}

func TestNothingIsOffloadedWhileUploadsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, 4, 20_000)
		w.opts.Remote.Interval = time.Second
		w.reopen()
		w.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if strings.HasSuffix(r.Key, ".rsm-manifest") {
				return simstore.Fail
			}
			return simstore.None
		})
		w.write(200, 2_000)
		time.Sleep(5 * time.Minute) // many rounds
		require.Equal(t, seglog.Tiers{RemoteEnd: -1}, w.tiered.Tiers())
		require.True(t, errors.Is(w.tiered.RemoteStats().TierErr, simstore.ErrInjected))

		w.client.SetFaults(nil)
		time.Sleep(time.Minute) // the log tries again after ten intervals
		require.NoError(t, w.tiered.RemoteStats().TierErr)
		require.Equal(t, len(testkit.Segments(t, w.tiered))-1, w.tiered.Tiers().OffloadedSegments)
		requests := len(w.client.Requests())
		time.Sleep(10 * time.Minute) // less than the time to the next snapshot
		require.Len(t, w.client.Requests(), requests, "an idle log makes no request")
		w.requireSameReads(w.tiered)
	})
}

func TestShipAndOffloadFailOnceTheStoreHasRefusedTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulated(t)
		testkit.AppendEach(t, s.Log, testkit.One(1, "in both"))
		require.NoError(t, s.Ship(t.Context()))
		synctest.Wait()
		older := s.disk.Kill()
		testkit.AppendEach(t, s.Log, testkit.One(2, "only in the store"))
		require.NoError(t, s.Ship(t.Context()))
		s.kill()

		s.opts.FS = older.FS()
		s.remote.Connect(&s.opts)
		s.remote.Client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
		l, err := seglog.Open("log", s.opts)
		require.NoError(t, err)
		s.remote.Client.SetFaults(nil)

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.ErrorContains(t, l.Ship(ctx), "the remote store refuses the log")
		require.ErrorContains(t, l.Offload(ctx), "the remote store refuses the log")
		require.NoError(t, ctx.Err(), "the calls have waited")
		require.ErrorContains(t, l.Close(), "the remote store refuses the log")
	})
}
