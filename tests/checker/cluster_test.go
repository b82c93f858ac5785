package checker

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/testkit/s3test"
)

// cluster is three servers with --standby behind one proxy, which routes by /readyz and closes old
// connections. A busy machine can cause a takeover at any time, so no action assumes which server is the
// writer.
type cluster struct {
	w       *world
	timeout time.Duration
	members []*member

	mu        sync.Mutex
	routed    *member // nil while none is ready
	claimant  *member // it has the newest claim
	takeovers int
	// The next fields describe the claimant as the store has seen it. silence does not count outages of the store.
	silence, longestSilence time.Duration
	counted                 time.Time
	closed                  bool
	displaced               []string
}

// member is a server with its own store endpoint.
type member struct {
	*server
	name string
	// intercept, if set, sees each request to the store first. It returns false to fail the request.
	intercept atomic.Pointer[func(r *http.Request, e entryHeader) bool]
	readiness atomic.Pointer[string] // the last answer of /readyz; "" if there was none
}

// entryHeader is what the checker reads of an entry or heartbeat that is being written. It is zero for other requests.
type entryHeader struct {
	Seq    int64
	Claim  *struct{}
	Closes bool
	Paused bool // of a heartbeat
}

func newCluster(w *world, timeout time.Duration) *cluster {
	c := &cluster{w: w, timeout: timeout}
	for _, name := range []string{"a", "b", "c"} {
		m := &member{name: name, server: &server{w: w, dir: filepath.Join(w.root, name), log: filepath.Join(w.root, name+".log"), proxy: w.server.proxy}}
		m.store = s3test.Serve(w.t, func(out http.ResponseWriter, r *http.Request) { c.serveStore(m, out, r) })
		c.members = append(c.members, m)
	}
	c.members[1].program = *olderProgram
	w.server = c.members[0].server
	return c
}

func (c *cluster) serveStore(m *member, out http.ResponseWriter, r *http.Request) {
	var e entryHeader
	isBeat := strings.Contains(r.URL.Path, "/heartbeats/") && !strings.HasSuffix(r.URL.Path, "-offer")
	if r.Method == http.MethodPut && (isBeat || strings.Contains(r.URL.Path, "/entries/")) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		if z, err := gzip.NewReader(bytes.NewReader(body[20:])); err == nil {
			_ = json.NewDecoder(z).Decode(&e) // the server's readers report a wrong header
		}
		if isBeat {
			e.Seq = 0
		}
	}
	if intercept := m.intercept.Load(); intercept != nil && !(*intercept)(r, e) {
		s3test.Fail(out, http.StatusServiceUnavailable, "ServiceUnavailable")
		return
	}
	if e.Seq == 0 && (r.Method != http.MethodPut || !isBeat) {
		c.w.store.serve(out, r)
		return
	}
	c.mu.Lock() // so that entries and heartbeats are recorded in the store's order
	defer c.mu.Unlock()
	key := strings.TrimPrefix(r.URL.Path, "/"+s3test.Bucket+"/")
	existed := c.w.store.has(key)
	defer func() { // also if the answer is lost
		if !existed && c.w.store.has(key) {
			c.recordActivityLocked(m, e)
		}
	}()
	c.w.store.serve(out, r)
}

// countSilenceLocked adds the time since its last call to the claimant's silence, unless the store is away.
func (c *cluster) countSilenceLocked() {
	if storeFault(c.w.store.fault.Load()) != storeAway && !c.counted.IsZero() {
		c.silence += time.Since(c.counted)
	}
	c.longestSilence, c.counted = max(c.longestSilence, c.silence), time.Now()
}

// recordActivityLocked records an entry or a heartbeat. A claim must follow a stop or a silence. A standby can miss a
// short outage, so the silence need only be half of the timeout.
func (c *cluster) recordActivityLocked(m *member, e entryHeader) {
	c.countSilenceLocked()
	if e.Claim != nil {
		if c.claimant != nil && c.claimant != m {
			c.takeovers++
			if !c.closed && c.longestSilence < c.timeout/2 {
				c.displaced = append(c.displaced, fmt.Sprintf("%s has displaced %s, which was silent for at most %v", m.name, c.claimant.name, c.longestSilence))
			}
		}
		c.claimant, c.longestSilence, c.closed = m, 0, false
	}
	if m == c.claimant {
		c.silence, c.closed = 0, c.closed || e.Closes || e.Paused
	}
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) setStore(fault storeFault) {
	c.locked(func() {
		c.countSilenceLocked()
		c.w.store.set(fault)
	})
}

func (c *cluster) count() (takeovers int) {
	c.locked(func() { takeovers = c.takeovers })
	return takeovers
}

var (
	metricsLine = regexp.MustCompile(`metrics on (http://[0-9.:]+)/metrics\n`)
	servingLine = regexp.MustCompile(`(?s).*serving \S+ on ([0-9.:]+),`)
)

// start starts a member that is stopped, and does not wait for a role.
func (c *cluster) start(m *member, flags ...string) {
	if m.process != nil {
		return
	}
	c.w.logf("  start %s", m.name)
	m.readiness.Store(new(string))
	m.launch(slices.Concat(c.w.flags(), []string{"--standby", "--standby-timeout", c.timeout.String()}, flags)...)
	var match [][]byte
	c.w.await(m.name+" starts", func() bool {
		match = metricsLine.FindSubmatch(m.printed())
		return match != nil
	})
	m.metrics = string(match[1])
	go c.watch(m, m.metrics, m.gone)
}

// watch is the proxy's health check of one process.
func (c *cluster) watch(m *member, metrics string, gone <-chan struct{}) {
	client := &http.Client{Timeout: c.timeout, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for {
		var text string
		if answer, err := client.Get(metrics + "/readyz"); err == nil {
			body, _ := io.ReadAll(answer.Body) // an incomplete answer is not "ok"
			answer.Body.Close()
			text = strings.TrimSpace(string(body))
		}
		select {
		case <-gone:
			return
		case <-time.After(20 * time.Millisecond):
		}
		m.readiness.Store(&text)
		var match [][]byte
		if text == "ok" {
			match = servingLine.FindSubmatch(m.printed())
		}
		c.route(m, match, gone)
	}
}

// route sends clients to m if it is serving and no other member has them. If serving is nil, it
// disconnects m's clients.
func (c *cluster) route(m *member, serving [][]byte, gone <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-gone:
		serving = nil
	default:
	}
	switch {
	case serving != nil && (c.routed == nil || c.routed == m):
		addr := string(serving[1])
		if c.routed == nil {
			c.w.pace.raise()
		}
		c.routed = m
		m.proxy.backend.Store(&addr)
	case serving == nil && c.routed == m:
		c.routed = nil
		m.proxy.backend.Store(nil)
		m.proxy.disconnect()
	}
}

// signal sends a signal by its name, because not all systems have a constant for it.
func (c *cluster) signal(m *member, name string) {
	c.w.logf("  %s %s", name, m.name)
	c.w.pace.raise()
	c.w.must(exec.Command("sh", "-c", fmt.Sprint("kill -", name, " ", m.process.Pid)).Run())
}

// end ends a member with a signal, and returns its exit status.
func (c *cluster) end(m *member, signal string) int {
	if len(m.exited) > 0 {
		c.w.abandon(wrongBehavior, "%s has exited by itself", m.name)
	}
	c.signal(m, signal)
	c.w.await(m.name+" stops", func() bool { return len(m.exited) > 0 })
	m.process = nil
	c.route(m, nil, m.gone)
	return <-m.exited
}

// stop stops a member cleanly. Only a writer that is replaced meanwhile may fail.
func (c *cluster) stop(m *member, signal string) (clean bool) {
	status := c.end(m, signal)
	c.locked(func() { clean = c.claimant == m })
	if status != 0 && clean {
		c.w.abandon(wrongBehavior, "a clean stop of %s has exit status %d", m.name, status)
	}
	return status == 0
}

// writer waits until the owner of the newest claim serves, and is none of the given members.
func (c *cluster) writer(not ...*member) (m *member) {
	c.w.await("a server is the writer", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		m = c.routed
		return m != nil && m == c.claimant && !slices.Contains(not, m)
	})
	c.w.server = m.server
	return m
}

// roles starts all members, and waits until one serves and the others are healthy standbys.
func (c *cluster) roles() (writer *member, standbys []*member) {
	for _, m := range c.members {
		m.intercept.Store(nil)
		c.start(m)
	}
	c.w.await("the other servers are healthy standbys", func() bool {
		writer = c.writer()
		standbys = slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m == writer })
		return !slices.ContainsFunc(standbys, func(m *member) bool {
			if len(m.exited) > 0 {
				c.w.abandon(wrongBehavior, "%s has exited by itself", m.name)
			}
			return !strings.HasPrefix(*m.readiness.Load(), "standby, ") || m.unhealthy() != ""
		})
	})
	c.w.random.Shuffle(2, func(i, j int) { standbys[i], standbys[j] = standbys[j], standbys[i] })
	return writer, standbys
}

// begin stops the single server that ran the setup, and starts the cluster.
func (c *cluster) begin() {
	c.w.stop()
	c.roles()
}

// finish leaves only the writer running.
func (c *cluster) finish() {
	_, standbys := c.roles()
	for _, m := range standbys {
		c.stop(m, "TERM")
	}
	c.writer()
	c.locked(func() {
		for _, text := range c.displaced {
			c.w.found.add(wrongBehavior, "%s", text)
		}
	})
}

func (m *member) interceptWith(f func(r *http.Request, e entryHeader) bool) { m.intercept.Store(&f) }

func (m *member) cutOff() { m.interceptWith(func(*http.Request, entryHeader) bool { return false }) }

// isCopy reports whether the member's directory is a standby's.
func (m *member) isCopy() bool {
	_, err := os.Stat(filepath.Join(m.dir, "seglog.restoring"))
	return err == nil
}
