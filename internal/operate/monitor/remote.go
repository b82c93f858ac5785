package monitor

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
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

	tieringFailed  = describe("seglog_remote_tiering_failed", "1 if the last attempt to tier or offload segments failed.")
	remoteReads    = describe("seglog_remote_read_requests_total", "Requests for the indexes and records of remote segments.")
	failedReads    = describe("seglog_remote_failed_read_requests_total", "Requests for remote segments that failed.")
	remoteRead     = describe("seglog_remote_read_bytes_total", "Bytes downloaded from remote segments.")
	cacheHits      = describe("seglog_remote_cache_hits_total", "Reads of remote segments that the local cache has served.")
	cacheSize      = describe("seglog_remote_cache_bytes", "Bytes in the local cache of remote segments.")
	tieredSize     = describe("seglog_log_remote_size_bytes", "Bytes in a partition's remote segments.", "topic", "partition")
	tieredSegments = describe("seglog_log_remote_segments", "A partition's remote segments.", "topic", "partition")
	offloadedSize  = describe("seglog_log_offloaded_size_bytes", "Bytes of a partition that are only in the remote store.", "topic", "partition")
	copyLagSize    = describe("seglog_log_remote_copy_lag_bytes", "Bytes of a tiered partition that are in no remote segment yet, including the active segment.", "topic", "partition")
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
	out.gauge(tieringFailed, oneIf(stats.TierErr != nil))
	out.gauge(cacheSize, float64(stats.Reads.CachedBytes))
	for desc, n := range map[*prometheus.Desc]int64{
		remoteRequests: stats.Requests, remoteFailures: stats.FailedRequests, remoteUploaded: stats.UploadedBytes,
		remoteReads: stats.Reads.Requests, failedReads: stats.Reads.FailedRequests, remoteRead: stats.Reads.Bytes, cacheHits: stats.Reads.CacheHits,
	} {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n))
	}
}

// collectTiers describes a partition that is tiered, or that has remote segments.
func (s *Subject) collectTiers(out scrape, p seglog.PartitionInfo, localSize int64) {
	log, err := s.dir.Hooks().Partition(p.Topic, p.Partition)
	if err != nil {
		return
	}
	opts, tiers, n := s.dir.TopicOptions(p.Topic), log.Tiers(), strconv.Itoa(int(p.Partition))
	if !opts.Tiered && tiers.RemoteSegments == 0 {
		return
	}
	out.gauge(tieredSize, float64(tiers.RemoteBytes), p.Topic, n)
	out.gauge(tieredSegments, float64(tiers.RemoteSegments), p.Topic, n)
	out.gauge(offloadedSize, float64(tiers.OffloadedBytes), p.Topic, n)
	if opts.Tiered && !opts.RemoteCopyDisabled {
		out.gauge(copyLagSize, float64(max(0, localSize+tiers.OffloadedBytes-tiers.RemoteBytes)), p.Topic, n)
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// remoteHealth returns why shipping or tiering needs an operator, or nil. The first upload after a start may
// take any time while its requests succeed.
func remoteHealth(stats seglog.RemoteStats, interval time.Duration) error {
	limit := max(minLagLimit, lagIntervals*interval)
	switch firstUpload := stats.Point.IsZero() && stats.Err == nil; {
	case errors.Is(stats.Err, seglog.ErrTakenOver), stats.Err != nil && stats.Lag == 0: // the latter is a partition that is left out
		return fmt.Errorf("remote store %s: %w", stats.Store, stats.Err)
	case stats.Lag > limit && !firstUpload:
		late := fmt.Errorf("remote store %s is %v behind, and the limit is %v", stats.Store, stats.Lag.Round(time.Second), limit)
		return errors.Join(late, stats.Err)
	case stats.Damage != nil:
		return fmt.Errorf("remote store %s has lost or damaged offloaded records: %w; run: logtool verify %s", stats.Store, stats.Damage, fault.ShellWord(stats.Store))
	case stats.TierErr != nil && stats.Err == nil: // an outage of the store counts as lag
		return fmt.Errorf("remote store %s: segments cannot leave the disk: %w", stats.Store, stats.TierErr)
	}
	return nil
}
