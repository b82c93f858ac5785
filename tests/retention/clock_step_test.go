package retention_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

// withSteppingClock runs a test on a Dir. The function `step` moves the bubble's clock by a year, which does not count
// as running time.
func withSteppingClock(t *testing.T, opts seglog.Options, test func(t *testing.T, d *seglog.Dir, step func())) {
	synctest.Test(t, func(t *testing.T) {
		var stepped atomic.Int64
		began := time.Now()
		defer wallclock.Simulate(func() (time.Time, time.Duration) {
			return time.Now(), time.Since(began) - time.Duration(stepped.Load())
		})()
		d := testkit.OpenDir(t, "data", seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), ManualMaintenance: true, Log: opts})
		test(t, d, func() {
			testkit.Pass(365 * testkit.Day)
			stepped.Add(int64(365 * testkit.Day))
			require.NoError(t, d.Maintain(t.Context()))
		})
	})
}

func maintainAfter(t *testing.T, d *seglog.Dir, wait time.Duration) {
	testkit.Pass(wait)
	require.NoError(t, d.Maintain(t.Context()))
}

func TestAStepOfTheClockDeletesNoRecordEarly(t *testing.T) {
	withSteppingClock(t, seglog.Options{RetentionTime: 7 * testkit.Day}, func(t *testing.T, d *seglog.Dir, step func()) {
		l := testkit.Create(t, d, "orders", 0)
		testkit.Plain(t, l, 3)
		step()
		maintainAfter(t, d, 6*testkit.Day)
		require.Zero(t, l.Offsets().Start)
		require.Empty(t, d.HealthProblems())
		warnings := d.HealthWarnings()
		require.Len(t, warnings, 1)
		require.Equal(t, "clock_step", warnings[0].Cause)
		require.Contains(t, warnings[0].Text, "step=8760h0m0s, counts_in=24h0m0s")

		maintainAfter(t, d, testkit.Day)
		require.EqualValues(t, 3, l.Offsets().Start)
		require.Empty(t, d.HealthWarnings())
	})
}

func TestAStepThatKeepsNothingIsNotReported(t *testing.T) {
	withSteppingClock(t, seglog.Options{RetentionTime: 7 * testkit.Day}, func(t *testing.T, d *seglog.Dir, step func()) {
		l := testkit.Create(t, d, "orders", 0)
		step()
		testkit.Plain(t, l, 3)
		maintainAfter(t, d, time.Minute)
		require.Empty(t, d.HealthWarnings())
	})
}

func TestAStepOfTheClockForgetsNoProducerEarly(t *testing.T) {
	withSteppingClock(t, seglog.Options{RetentionTime: 7 * testkit.Day}, func(t *testing.T, d *seglog.Dir, step func()) {
		l := testkit.Create(t, d, "orders", 0)
		records, opts := testkit.Recent(1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7}}
		for _, then := range []func(){step, func() { maintainAfter(t, d, 23*time.Hour) }, func() { maintainAfter(t, d, time.Hour) }} {
			at, err := l.Append(records, opts)
			require.NoError(t, err)
			require.Zero(t, at.BaseOffset)
			then()
		}
		left, err := l.Producers()
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

func TestAStepOfTheClockRemovesNoTombstoneEarly(t *testing.T) {
	withSteppingClock(t, seglog.Options{CleanupPolicy: seglog.CleanupCompact}, func(t *testing.T, d *seglog.Dir, step func()) {
		l := testkit.Create(t, d, "users", 0)
		deleteAndCompact := func(key string) {
			testkit.AppendEach(t, l, seglog.Record{Key: []byte(key)})
			testkit.Put(t, l, "last", "1")
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
		}
		keysAfter := func(wait time.Duration) (keys []string) {
			maintainAfter(t, d, wait)
			testkit.Compact(t, l, &seglog.CompactOptions{Full: true})
			for _, r := range testkit.ReadAll(t, l, 0) {
				keys = append(keys, string(r.Key))
			}
			return keys
		}
		deleteAndCompact("before")
		step()
		require.Equal(t, []string{"before", "last"}, keysAfter(12*time.Hour))
		deleteAndCompact("after")
		require.Equal(t, []string{"before", "after", "last"}, keysAfter(11*time.Hour))
		require.Equal(t, []string{"after", "last"}, keysAfter(12*time.Hour))
		require.Equal(t, []string{"last"}, keysAfter(2*time.Hour))
	})
}

func TestAStepOfTheClockDoesNotEndTheCompactionLag(t *testing.T) {
	withSteppingClock(t, seglog.Options{CleanupPolicy: seglog.CleanupCompact, MinCompactionLag: time.Hour}, func(t *testing.T, d *seglog.Dir, step func()) {
		l := testkit.Create(t, d, "users", 0)
		testkit.AppendEach(t, l, seglog.Record{Key: []byte("a"), Value: []byte("1")})
		testkit.AppendEach(t, l, seglog.Record{Key: []byte("a"), Value: []byte("2")})
		testkit.Roll(t, l)
		step()
		require.Len(t, testkit.ReadAll(t, l, 0), 2)
		maintainAfter(t, d, time.Hour)
		require.Len(t, testkit.ReadAll(t, l, 0), 1)
	})
}

func TestHealthShowsATimestampThatBlocksRetention(t *testing.T) {
	withSteppingClock(t, seglog.Options{RetentionTime: testkit.Day, TimestampAfterMax: -1}, func(t *testing.T, d *seglog.Dir, _ func()) {
		l := testkit.Create(t, d, "orders", 0)
		testkit.AppendEach(t, l, testkit.One(time.Now().AddDate(1, 0, 0).UnixMilli(), "r"))
		for range 8 { // longer than health keeps a report that is not repeated
			maintainAfter(t, d, 5*time.Minute)
			warnings := d.HealthWarnings()
			require.Len(t, warnings, 1)
			require.Equal(t, "future_time", warnings[0].Cause)
			require.Regexp(t, `blocks retention.*orders-0, offset=0, until=2001-01-01`, warnings[0].Text)
		}
		require.Empty(t, d.HealthProblems())
		testkit.Roll(t, l)
		testkit.DeleteBefore(t, l, 1)
		maintainAfter(t, d, 0)
		require.Empty(t, d.HealthWarnings())
	})
}
