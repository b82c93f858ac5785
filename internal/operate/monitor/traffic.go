package monitor

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/vfs"
)

// traffic counts events as they happen. It is the server's Observer.
type traffic struct {
	kinds  [kmsg.MaxKey + 1]func() *kind // a kind gets its series with its first request
	errors *prometheus.CounterVec
	all    []prometheus.Collector
}

type kind struct {
	requests, received, sent prometheus.Counter
	duration                 prometheus.Observer
}

func newTraffic() *traffic {
	counter := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	requests := counter("seglog_requests_total", "Requests received.", "kind")
	received := counter("seglog_request_bytes_total", "Bytes of requests.", "kind")
	sent := counter("seglog_response_bytes_total", "Bytes of responses.", "kind")
	duration := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "seglog_request_duration_seconds", Help: "Time from a request's arrival until its response is ready.",
		Buckets: vfs.SyncBuckets[:], // a fetch that finds nothing takes a little more than its 500 ms, hence the bound at 0.6
	}, []string{"kind"})
	t := &traffic{errors: counter("seglog_errors_total", "Errors given to clients, by Kafka's error code.", "code")}
	t.all = []prometheus.Collector{requests, received, sent, duration, t.errors}
	for key := range t.kinds {
		t.kinds[key] = sync.OnceValue(func() *kind {
			name := kmsg.Key(key).Name()
			return &kind{requests.WithLabelValues(name), received.WithLabelValues(name), sent.WithLabelValues(name), duration.WithLabelValues(name)}
		})
	}
	return t
}

func (t *traffic) Request(key kmsg.Key, bytes int) {
	k := t.kinds[key]()
	k.requests.Inc()
	k.received.Add(float64(bytes))
}

func (t *traffic) Response(key kmsg.Key, bytes int, took time.Duration) {
	k := t.kinds[key]()
	k.sent.Add(float64(bytes))
	k.duration.Observe(took.Seconds())
}

func (t *traffic) Refusal(code int16) { t.errors.WithLabelValues(strconv.Itoa(int(code))).Inc() }

func (t *traffic) collect(out scrape) {
	for i := 0; t != nil && i < len(t.all); i++ {
		t.all[i].Collect(out)
	}
}
