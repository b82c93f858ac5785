package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/seglog/seglog/operate"
	"github.com/seglog/seglog/server"
)

var (
	admin = flag.String("admin", "", "the address for /healthz and /metrics, which have no password")
	kafka = flag.String("kafka", "", "the loopback address for Kafka clients")
)

// startOperating lets logtool work on the directory, and opens the addresses that the flags name.
func startOperating() {
	var srv *server.Server
	if *kafka != "" {
		srv = must(server.NewOn(node, server.Options{}))
		listener := must(net.Listen("tcp", *kafka))
		fmt.Println("Kafka clients on", listener.Addr())
		go func() { log.Fatal(srv.Serve(listener)) }()
	}
	op := operate.New(node, srv)
	if err := op.Listen(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		log.Fatal(err)
	}
	if *admin != "" {
		prometheus.MustRegister(op.Collector())
		pages := http.NewServeMux()
		pages.Handle("/healthz", op.HealthHandler())
		pages.Handle("/metrics", promhttp.Handler())
		listener := must(net.Listen("tcp", *admin))
		fmt.Printf("metrics on http://%s/metrics\n", listener.Addr())
		go func() { log.Fatal(http.Serve(listener, pages)) }()
	}
}
