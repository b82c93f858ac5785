package monitor

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// seconds are the buckets of all durations. A fetch that finds nothing takes a little more
// than its 500 ms, hence the bound at 0.6.
var seconds = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .6, 1, 2.5, 10, 60}

// traffic counts events as they happen. It is the server's Observer.
type traffic struct {
	kinds  [kmsg.MaxKey + 1]func() *kind // a kind gets its series with its first request
	errors *prometheus.CounterVec
	syncs  prometheus.Histogram
}

type kind struct {
	requests, received, sent prometheus.Counter
	duration                 prometheus.Observer
}

func newTraffic(registry prometheus.Registerer) *traffic {
	add := promauto.With(registry)
	counter := func(name, help, label string) *prometheus.CounterVec {
		return add.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	requests := counter("seglog_requests_total", "Requests received.", "kind")
	received := counter("seglog_request_bytes_total", "Bytes of requests.", "kind")
	sent := counter("seglog_response_bytes_total", "Bytes of responses.", "kind")
	duration := add.NewHistogramVec(prometheus.HistogramOpts{
		Name: "seglog_request_duration_seconds", Help: "Time from a request's arrival until its response is ready.", Buckets: seconds,
	}, []string{"kind"})
	t := &traffic{
		errors: counter("seglog_errors_total", "Errors given to clients, by Kafka's error code.", "code"),
		syncs:  add.NewHistogram(prometheus.HistogramOpts{Name: "seglog_sync_duration_seconds", Help: "Time of each sync of a file or directory.", Buckets: seconds}),
	}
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

func (t *traffic) synced(took time.Duration) { t.syncs.Observe(took.Seconds()) }
