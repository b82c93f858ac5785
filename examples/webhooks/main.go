// Command webhooks accepts an event once by its id for a day, and posts it to a receiver, now or at a given time.
// A kill can repeat a post, so each has the id in its Webhook-Id header.
//
//	go run ./examples/webhooks -to http://localhost:9000/hook
//	session=$(curl -s -X POST localhost:8080/sessions)
//	curl -H "Session: $session" -d '{"paid":17}' 'localhost:8080/events/e1?at=2030-01-01T09:00:00Z'
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

var (
	listen   = flag.String("listen", "localhost:8080", "the address to listen on")
	receiver = flag.String("to", "http://localhost:9000/hook", "the URL that gets the events")
	idle     = flag.Duration("idle", 30*time.Minute, "how long an unused session lasts")

	node               *embedded.Node
	sessions, accepted *table.Table[bool]
	errNoSession       = errors.New("the session has expired")
)

func main() {
	flag.Parse()
	node = must(embedded.Open("webhooks-data")) // to stop the program, kill it
	sessions, accepted = openTable("sessions"), openTable("accepted")
	openTopic("events", map[string]string{"seglog.retention.groups": "sender", "retention.ms": "3600000"})

	http.HandleFunc("POST /sessions", func(w http.ResponseWriter, r *http.Request) {
		session := rand.Text()
		if _, err := sessions.Put(r.Context(), session, true, table.TTL(*idle)); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, session)
	})
	http.HandleFunc("POST /events/{id}", func(w http.ResponseWriter, r *http.Request) {
		if status, err := accept(r); err != nil {
			http.Error(w, err.Error(), status)
		} else {
			w.WriteHeader(status)
		}
	})
	listener := must(net.Listen("tcp", *listen))
	startOperating()
	fmt.Println("listening on", listener.Addr())
	go func() { log.Fatal(http.Serve(listener, http.MaxBytesHandler(http.DefaultServeMux, 256<<10))) }()

	queue := consumer.Queue{Topic: "events", Group: "sender", Workers: 8, Delays: []time.Duration{time.Second, time.Minute, time.Hour}}
	log.Fatal(queue.Run(context.Background(), node.Dir(), node.Groups(), post))
}

// accept answers 202 to a new event, and 200 to one that it has accepted before. After 503, send the event again.
func accept(r *http.Request) (status int, _ error) {
	ctx, id, at := r.Context(), r.PathValue("id"), time.Now()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.URL.Query().Has("at") {
		at, err = time.Parse(time.RFC3339, r.URL.Query().Get("at"))
	}
	if err != nil {
		return http.StatusBadRequest, err
	}
	if _, err := sessions.Update(ctx, r.Header.Get("Session"), renew, table.TTL(*idle)); errors.Is(err, errNoSession) {
		return http.StatusUnauthorized, err
	} else if err != nil {
		return http.StatusServiceUnavailable, err
	}

	// The id is only reserved until the event is stored. If a kill comes in between, the reservation expires.
	_, err = accepted.Create(ctx, id, false, table.TTL(2*time.Second))
	if done, _, _ := accepted.Get(id); done {
		return http.StatusOK, nil
	}
	if err == nil {
		err = node.Schedule().Put(ctx, schedule.Job{ID: id, At: at, Topic: "events", Key: []byte(id), Value: body})
	}
	if err == nil {
		_, err = accepted.Put(context.WithoutCancel(ctx), id, true, table.TTL(24*time.Hour))
	}
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	return http.StatusAccepted, nil
}

func renew(_, found bool) (bool, error) {
	if !found {
		return false, errNoSession
	}
	return true, nil
}

func post(ctx context.Context, job consumer.Job) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, *receiver, bytes.NewReader(job.Value))
	if err != nil {
		return err
	}
	request.Header.Set("Webhook-Id", string(job.Key))
	response, err := (&http.Client{Timeout: 10 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode/100 == 2 {
		return nil
	}
	refusal, after := errors.New(response.Status), response.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(after, 10, 31); err == nil {
		return consumer.RetryAfter(time.Duration(seconds)*time.Second, refusal)
	} else if at, err := http.ParseTime(after); err == nil {
		return consumer.RetryAfter(time.Until(at), refusal)
	}
	return refusal
}

func openTable(topic string) *table.Table[bool] {
	return must(table.Open(context.Background(), openTopic(topic, map[string]string{"cleanup.policy": "compact"}), table.JSON[bool](), nil))
}

func openTopic(topic string, settings map[string]string) *seglog.Log {
	if err := node.Dir().UpdateTopicSettings(topic, settings); err != nil {
		log.Fatal(err)
	}
	return must(node.Dir().EnsurePartition(topic, 0))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
