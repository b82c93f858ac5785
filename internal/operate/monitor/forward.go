package monitor

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// These metrics exist only with a forwarder.
var (
	forwardLag       = describe("seglog_forward_lag", "Offsets of a partition that the cluster may lack.", "topic", "partition")
	forwardWaiting   = describe("seglog_forward_waiting", "1 while the cluster cannot be written.")
	forwardedRecords = describe("seglog_forward_records_total", "Records that the cluster has committed.")
	forwardedBytes   = describe("seglog_forward_bytes_total", "Bytes of the batches that the cluster has committed.")
)

func (s *Subject) collectForwarding(out scrape) {
	if s.forwarder == nil {
		return
	}
	stats := s.forwarder.Stats()
	for _, p := range stats.Partitions {
		out.gauge(forwardLag, float64(max(0, p.End-p.Next)), p.Topic, strconv.Itoa(int(p.Partition)))
	}
	out.gauge(forwardWaiting, oneIf(stats.Waiting != nil))
	out <- prometheus.MustNewConstMetric(forwardedRecords, prometheus.CounterValue, float64(stats.Records))
	out <- prometheus.MustNewConstMetric(forwardedBytes, prometheus.CounterValue, float64(stats.Bytes))
}

// forwardingProblems leaves an outage of the cluster out: to serve through one is why a server forwards.
func (s *Subject) forwardingProblems() []error {
	if s.forwarder == nil {
		return nil
	}
	return s.forwarder.Stats().Stopped
}
