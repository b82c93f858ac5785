package monitor

import (
	"context"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
)

// These metrics are read at each scrape, so the series of a deleted topic or group disappear.
var (
	connections   = describe("seglog_connections", "Open client connections.")
	requestMemory = describe("seglog_request_memory_bytes", "Memory that requests and responses hold.")
	diskFree      = describe("seglog_disk_free_bytes", "Free space on the disk of the log directory.")
	failed        = describe("seglog_failed_partitions", "Partitions that could not be opened or that refuse writes.")
	uncleanable   = describe("seglog_uncleanable_partitions", "Partitions whose compaction has failed.")
	logSize       = describe("seglog_log_size_bytes", "Bytes in a partition's .log files.", "topic", "partition")
	logEnd        = describe("seglog_log_end_offset", "The offset of a partition's next record.", "topic", "partition")
	groupMembers  = describe("seglog_group_members", "Members of a group.", "group")
	groupLag      = describe("seglog_group_lag", "Offsets between a group's commits and the ends of a topic's partitions. For a share group, the unfinished offsets.", "group", "topic")
	openCount     = describe("seglog_open_transactions", "Open transactions.")
	oldestOpen    = describe("seglog_oldest_open_transaction_seconds", "Age of the oldest open transaction, or 0.")
	stalled       = describe("seglog_stalled_partitions", "Partitions in which a transaction has long held up read_committed consumers.")
	throttled     = describe("seglog_throttled_requests_total", "Requests whose client was told to pause because of a quota.", "kind")
	throttleTime  = describe("seglog_throttle_seconds_total", "The sum of the pauses that quotas have asked for.", "kind")
	endedByResult = describe("seglog_transactions_total", "Transactions that have ended.", "result")
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

type scrape chan<- prometheus.Metric

// needsQuotes reports whether a label could act on a terminal, or as a formula once it is
// exported. A client can give a group any name. A name that begins with a quote is quoted
// too: two series with the same labels would fail the scrape.
func needsQuotes(label string) bool {
	control := func(r rune) bool { // the format escapes a newline itself
		return r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
	}
	return !utf8.ValidString(label) || strings.ContainsFunc(label, control) || strings.IndexAny(strings.TrimSpace(label), `"=+-@＝＋－＠`) == 0
}

func (out scrape) gauge(desc *prometheus.Desc, value float64, labels ...string) {
	for i, label := range labels {
		if needsQuotes(label) {
			labels[i] = strconv.Quote(label)
		}
	}
	out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}

// Describe sends no descriptors, which makes this an unchecked prometheus.Collector.
func (m *Monitor) Describe(chan<- *prometheus.Desc) {}

// Collect reads the server's state.
func (m *Monitor) Collect(metrics chan<- prometheus.Metric) {
	s, out := m.watched.Load(), scrape(metrics)
	m.collectHealth(out, s)
	m.collectRole(out, s)
	m.traffic.collect(out)
	collectDisk(out, m.disk)
	if s == nil {
		return
	}
	all, late, _ := s.metrics.result(s.disk(), s.gather)
	for i := 0; i < len(all) && !late; i++ {
		out <- all[i]
	}
}

// gather returns the metrics that may have to wait for the disk.
func (s *Subject) gather() (all []prometheus.Metric) {
	out := make(chan prometheus.Metric, 256)
	go func() {
		defer close(out)
		collectRemote(out, s.dir.RemoteStats())
		s.collectForwarding(out)
		s.collectLogs(out)
		s.collectGroups(out)
		s.collectHolds(out)
		s.collectJobs(out)
		s.collectTransactions(out)
		s.collectScrub(out)
		if s.srv != nil {
			scrape(out).gauge(connections, float64(s.srv.Connections()))
			scrape(out).gauge(requestMemory, float64(s.srv.RequestMemory()))
			s.collectDeadLetters(out)
			s.collectThrottling(out)
		}
	}()
	for metric := range out {
		all = append(all, metric)
	}
	return all
}

func (s *Subject) collectThrottling(out scrape) {
	for _, kind := range []kmsg.Key{kmsg.Produce, kmsg.Fetch} {
		responses, pauses := s.srv.Throttled(kind)
		out <- prometheus.MustNewConstMetric(throttled, prometheus.CounterValue, float64(responses), kind.Name())
		out <- prometheus.MustNewConstMetric(throttleTime, prometheus.CounterValue, pauses.Seconds(), kind.Name())
	}
}

func (s *Subject) collectLogs(out scrape) {
	for _, p := range s.dir.Partitions() {
		if p.Err != nil {
			continue
		}
		if stats, err := s.stats(p); err == nil {
			n := strconv.Itoa(int(p.Partition))
			out.gauge(logSize, float64(stats.Size), p.Topic, n)
			out.gauge(logEnd, float64(stats.End), p.Topic, n)
			s.collectTiers(out, p, stats.Size)
		}
	}
	out.gauge(failed, float64(len(s.failedPartitions())))
	out.gauge(uncleanable, float64(len(s.dir.CleanerStats().Uncleanable)))
	if free, err := vfs.OS.FreeSpace(s.dir.Path()); err == nil {
		out.gauge(diskFree, float64(free))
	}
}

// collectGroups leaves out the groups that could not be loaded. The server has logged why.
func (s *Subject) collectGroups(out scrape) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	groups, _ := s.groups.Groups(ctx)
	for _, g := range groups {
		out.gauge(groupMembers, float64(g.MemberCount), g.Group)
		if g.Type == offsetslog.ShareGroup {
			if s.srv != nil {
				s.collectShareGroup(ctx, out, g.Group)
			}
			continue
		}
		lags, _ := s.groups.Lags(ctx, g.Group)
		byTopic := map[string]int64{}
		for _, l := range lags {
			if l.Lag >= 0 {
				byTopic[l.Topic] += l.Lag
			}
		}
		for topic, lag := range byTopic {
			out.gauge(groupLag, float64(lag), g.Group, topic)
		}
	}
}

func (s *Subject) collectTransactions(out scrape) {
	stats := s.transactions.Stats()
	out.gauge(openCount, float64(stats.Open))
	out.gauge(oldestOpen, stats.OldestOpen.Seconds())
	out.gauge(stalled, float64(stats.Stalled))
	for result, n := range map[string]int64{"committed": stats.Committed, "aborted": stats.Aborted} {
		out <- prometheus.MustNewConstMetric(endedByResult, prometheus.CounterValue, float64(n), result)
	}
}
