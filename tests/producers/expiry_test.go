package producers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

const year = 365 * 24 * time.Hour

func sendWithAge(l *seglog.Log, id int64, age time.Duration) (seglog.AppendResult, error) {
	return l.Append([]seglog.Record{{Timestamp: time.Now().Add(-age).UnixMilli()}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: id}, MaxProducers: 1})
}

// Records look a year old in a backfill, and when the log's clock is a year ahead.
func TestARetryOfOldRecordsIsNotStoredTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.AppOptions(), ManualMaintenance: true})
		l, err := d.CreatePartition("t", 0, nil)
		require.NoError(t, err)
		for name, expire := range map[string]func() error{
			"roll":         func() error { _, err := l.Roll(); synctest.Wait(); return err },
			"maintenance":  func() error { return d.Maintain(t.Context()) },
			"new producer": func() error { _, _ = sendWithAge(l, 2, 0); return nil },
		} {
			first, err := sendWithAge(l, 1, year)
			require.NoError(t, err)
			time.Sleep(14 * time.Minute) // synctest's fake clock
			require.NoError(t, expire())
			again, err := sendWithAge(l, 1, year)
			require.NoError(t, err, name)
			require.Equal(t, first.BaseOffset, again.BaseOffset, name)

			time.Sleep(time.Minute) // synctest's fake clock
			require.NoError(t, d.Maintain(t.Context()))
			left, err := l.Producers()
			require.NoError(t, err)
			require.Empty(t, left, name)
		}
	})
}

func TestProducersWithFutureTimestampsAreEvictedAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{TimestampAfterMax: -1})
		_, err := sendWithAge(l, 1, -year)
		require.NoError(t, err)
		_, err = sendWithAge(l, 2, 0)
		require.ErrorIs(t, err, seglog.ErrTooManyProducers)
		time.Sleep(15 * time.Minute) // synctest's fake clock
		_, err = sendWithAge(l, 2, 0)
		require.NoError(t, err)
	})
}
