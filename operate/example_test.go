package operate_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/operate"
)

func try[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func Example() {
	path := try(os.MkdirTemp("", "operate"))
	defer os.RemoveAll(path)

	// try panics on an error.
	node := try(embedded.Open(path))
	defer node.Close()
	op := operate.New(node, nil)
	defer op.Close()

	if err := op.Listen(); err != nil && !errors.Is(err, errors.ErrUnsupported) { // for logtool
		panic(err)
	}
	fmt.Println(op.Health().OK())

	metrics, pages := prometheus.NewRegistry(), http.NewServeMux()
	metrics.MustRegister(op.Collector())
	pages.Handle("/metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	pages.Handle("/healthz", op.HealthHandler())
	// Output: true
}
