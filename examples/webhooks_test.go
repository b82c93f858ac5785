package examples

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// webhooks is that program, and the receiver of its posts.
type webhooks struct {
	program
	receiver string
	address  atomic.Value
	stop     func()

	mu    sync.Mutex
	posts map[string][]time.Time // by id
}

// newWebhooks has a receiver that refuses the first post of an event whose id is "busy-N" for N seconds.
func newWebhooks(t *testing.T, args ...string) *webhooks {
	w := &webhooks{program: build(t, "webhooks"), posts: map[string][]time.Time{}}
	receiver := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		id := r.Header.Get("Webhook-Id")
		body, err := io.ReadAll(r.Body)
		if err != nil { // a kill
			return
		}
		assert.Equal(t, "body of "+id, string(body))
		w.mu.Lock()
		defer w.mu.Unlock()
		w.posts[id] = append(w.posts[id], time.Now())
		if seconds, busy := strings.CutPrefix(id, "busy-"); busy && len(w.posts[id]) == 1 {
			answer.Header().Set("Retry-After", seconds)
			answer.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(receiver.Close)
	w.receiver = receiver.URL
	w.start(args...)
	t.Cleanup(func() { w.stop() })
	return w
}

func (w *webhooks) start(args ...string) {
	var stderr strings.Builder
	cmd := exec.Command(w.binary, append(args, "-listen", "127.0.0.1:0", "-to", w.receiver)...)
	cmd.Dir, cmd.Stderr = w.dir, &stderr
	out, _ := cmd.StdoutPipe()
	require.NoError(w.t, cmd.Start())
	w.stop = func() {
		require.NoError(w.t, cmd.Process.Kill())
		require.Error(w.t, cmd.Wait())
		require.Empty(w.t, interruptedWrite.ReplaceAllString(stderr.String(), ""))
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	require.Contains(w.t, line, "listening on ")
	w.address.Store(strings.Fields(line)[2])
}

// request repeats a request while the program is down, or answers 503.
func (w *webhooks) request(path, session, body string) (status int, answer string) {
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(20 * time.Millisecond) {
		r, _ := http.NewRequest(http.MethodPost, fmt.Sprint("http://", w.address.Load(), path), strings.NewReader(body))
		r.Header.Set("Session", session)
		if response, err := http.DefaultClient.Do(r); err == nil {
			text, err := io.ReadAll(response.Body)
			if response.Body.Close() == nil && err == nil && response.StatusCode != http.StatusServiceUnavailable {
				return response.StatusCode, string(text)
			}
		}
	}
	return 0, ""
}

func (w *webhooks) login() string {
	_, session := w.request("/sessions", "", "")
	return session
}

func (w *webhooks) send(session, id string, at time.Time) (status int) {
	path := "/events/" + id
	if !at.IsZero() {
		path += "?at=" + url.QueryEscape(at.Format(time.RFC3339Nano))
	}
	status, _ = w.request(path, session, "body of "+id)
	return status
}

// await returns the times of the posts of an event, once there are so many.
func (w *webhooks) await(id string, posts int) (times []time.Time) {
	require.Eventually(w.t, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		times = w.posts[id]
		return len(times) >= posts
	}, time.Minute, time.Millisecond, id)
	return times
}

func TestWebhooksPostsEachEventOnceAndOnTime(t *testing.T) {
	w := newWebhooks(t)
	session, later := w.login(), time.Now().Add(time.Second)
	require.Equal(t, http.StatusUnauthorized, w.send("unknown", "refused", later))
	for id, at := range map[string]time.Time{"busy-3600": {}, "busy-2": {}, "later": later, "tomorrow": later.Add(24 * time.Hour)} {
		require.Equal(t, http.StatusAccepted, w.send(session, id, at))
	}
	statuses := make(chan int)
	for range 8 {
		go func() { statuses <- w.send(session, "now", time.Time{}) }()
	}
	counts := map[int]int{}
	for range 8 {
		counts[<-statuses]++
	}
	require.Equal(t, map[int]int{http.StatusAccepted: 1, http.StatusOK: 7}, counts)

	busy := w.await("busy-2", 2)
	require.GreaterOrEqual(t, busy[1].Sub(busy[0]), 2*time.Second)
	require.False(t, w.await("later", 1)[0].Before(later))
	for id, posts := range map[string]int{"now": 1, "later": 1, "busy-2": 2, "busy-3600": 1, "tomorrow": 0, "refused": 0} {
		require.Len(t, w.await(id, posts), posts, id)
	}

	w.stop()
	w.start("-idle", "1ms")
	require.Equal(t, http.StatusOK, w.send(session, "now", time.Time{}), "the session and the id outlive a kill")
	time.Sleep(5 * time.Millisecond)
	require.Equal(t, http.StatusUnauthorized, w.send(session, "now", time.Time{}))
}

func TestWebhooksSurvivesKills(t *testing.T) {
	const senders = 4
	w := newWebhooks(t)
	session := w.login()
	var due sync.Map
	var sent atomic.Int64
	var done atomic.Bool
	var sending sync.WaitGroup
	for range senders {
		sending.Go(func() {
			for !done.Load() {
				n := sent.Add(1)
				id, at := fmt.Sprint("e", n), time.Now().Add(time.Duration(n%3)*100*time.Millisecond)
				due.Store(id, at)
				assert.Contains(t, []int{http.StatusAccepted, http.StatusOK}, w.send(session, id, at))
			}
		})
	}
	for round := range *kills {
		goal := sent.Load() + int64(moment(round)) + 1
		assert.Eventually(t, func() bool { return sent.Load() >= goal }, time.Minute, time.Millisecond)
		w.stop()
		w.start()
	}
	done.Store(true)
	sending.Wait()
	for id, at := range due.Range {
		require.False(t, w.await(id.(string), 1)[0].Before(at.(time.Time)), id)
		require.Equal(t, http.StatusOK, w.send(session, id.(string), time.Time{}), id)
	}
}
