package monitor

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
)

// These metrics exist only with a remote store.
var (
	remoteLag       = describe("seglog_remote_lag_seconds", "Age of the oldest change that the remote store may lack, or 0.")
	remotePoint     = describe("seglog_remote_point_timestamp_seconds", "Time of the newest restorable point, or 0 before the first upload.")
	remoteRequests  = describe("seglog_remote_requests_total", "Requests to the remote store.")
	remoteFailures  = describe("seglog_remote_failed_requests_total", "Requests to the remote store that failed.")
	remoteUploaded  = describe("seglog_remote_uploaded_bytes_total", "Bytes uploaded to the remote store.")
	remoteGaps      = describe("seglog_remote_gaps", "Ranges of offsets that retention removed before they were shipped.")
	remoteCleanup   = describe("seglog_remote_cleanup_failed", "1 if the last clean-up of the remote store failed.")
	remoteTakenOver = describe("seglog_remote_taken_over", "1 if another server has taken the remote store over.")
)

// The server is unhealthy when the lag passes both lagIntervals intervals and minLagLimit.
const (
	lagIntervals = 30
	minLagLimit  = time.Minute
)

func collectRemote(out scrape, stats seglog.RemoteStats) {
	if stats.Store == "" {
		return
	}
	var point float64
	if !stats.Point.IsZero() {
		point = float64(stats.Point.UnixMilli()) / 1000
	}
	out.gauge(remoteLag, stats.Lag.Seconds())
	out.gauge(remotePoint, point)
	out.gauge(remoteGaps, float64(len(stats.Gaps)))
	out.gauge(remoteCleanup, oneIf(stats.CleanupErr != nil))
	out.gauge(remoteTakenOver, oneIf(errors.Is(stats.Err, seglog.ErrTakenOver)))
	for desc, n := range map[*prometheus.Desc]int64{remoteRequests: stats.Requests, remoteFailures: stats.FailedRequests, remoteUploaded: stats.UploadedBytes} {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n))
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// remoteHealth returns why shipping needs an operator, or nil. The first upload after a start may
// take any time while its requests succeed.
func remoteHealth(stats seglog.RemoteStats, interval time.Duration) error {
	limit := max(minLagLimit, lagIntervals*interval)
	switch firstUpload := stats.Point.IsZero() && stats.Err == nil; {
	case errors.Is(stats.Err, seglog.ErrTakenOver), stats.Err != nil && stats.Lag == 0: // the latter is a partition that is left out
		return fmt.Errorf("remote store %s: %w", stats.Store, stats.Err)
	case stats.Lag > limit && !firstUpload:
		late := fmt.Errorf("remote store %s is %v behind, and the limit is %v", stats.Store, stats.Lag.Round(time.Second), limit)
		return errors.Join(late, stats.Err)
	}
	return nil
}
