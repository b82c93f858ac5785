package checker

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/s3test"
)

// proxy gives a server a stable address across restarts, and can delay or drop its responses.
type proxy struct {
	listener net.Listener
	backend  atomic.Pointer[string] // nil while the server is stopped
	delay    atomic.Int64           // of each answer, in nanoseconds
	dropping atomic.Bool
	// onRequest, if set, sees each request with its length prefix before the server does, and may change it.
	onRequest atomic.Pointer[func(key kmsg.Key, frame []byte)]

	mu    sync.Mutex
	conns map[net.Conn]bool
}

func newProxy(t *testing.T) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{listener: listener, conns: map[net.Conn]bool{}}
	t.Cleanup(func() {
		listener.Close()
		p.disconnect()
	})
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(client)
		}
	}()
	return p
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

func (p *proxy) dial() (net.Conn, error) {
	backend := p.backend.Load()
	if backend == nil {
		return nil, net.ErrClosed
	}
	return net.Dial("tcp", *backend)
}

func (p *proxy) serve(client net.Conn) {
	defer client.Close()
	// Wait for a stopped server, because clients treat an immediately closed connection as a protocol
	// mismatch.
	server, err := p.dial()
	for deadline := time.Now().Add(*patience); err != nil && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond) // polls until the server listens
		server, err = p.dial()
	}
	if err != nil {
		return
	}
	defer server.Close()
	p.track(client, true)
	defer p.track(client, false)
	go func() {
		defer server.Close()
		copyFrames(server, client, func(frame []byte) bool {
			if hook := p.onRequest.Load(); hook != nil {
				(*hook)(kmsg.Key(binary.BigEndian.Uint16(frame[4:])), frame)
			}
			return true
		})
	}()
	dropped := false // answers are ordered, so none can follow a dropped one
	copyFrames(client, server, func([]byte) bool {
		time.Sleep(time.Duration(p.delay.Load())) // the injected delay
		dropped = dropped || p.dropping.Load()
		return !dropped
	})
}

// copyFrames copies the frames of Kafka's protocol for which pass returns true, until either side fails.
func copyFrames(to io.Writer, from io.Reader, pass func(frame []byte) bool) {
	from = bufio.NewReader(from)
	for {
		var frame bytes.Buffer
		if _, err := io.CopyN(&frame, from, 4); err != nil {
			return
		}
		if _, err := io.CopyN(&frame, from, int64(binary.BigEndian.Uint32(frame.Bytes()))); err != nil {
			return
		}
		if !pass(frame.Bytes()) {
			continue
		}
		if _, err := frame.WriteTo(to); err != nil {
			return
		}
	}
}

func (p *proxy) track(c net.Conn, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if open {
		p.conns[c] = true
	} else {
		delete(p.conns, c)
	}
}

// disconnect closes all connections and stops dropping responses.
func (p *proxy) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping.Store(false)
	for c := range p.conns {
		c.Close()
	}
}

// storeFault is how the S3 server treats requests.
type storeFault int32

const (
	storeWorks storeFault = iota
	storeAway
	storeSlow
	storeUneven       // some PUTs are performed late, answered late, performed twice, or refused with 409
	storeLosesAnswers // it performs every third request without an answer
	storeBehindProxy  // a proxy answers with pages of its own
	storeKeepsObjects // it refuses deletions
	storeForgets      // it acknowledges uploads and stores nothing, which no store may do
)

// store is an S3 server with faults.
type store struct {
	s3test.Endpoint
	mock     *s3test.Mock
	fault    atomic.Int32
	requests atomic.Int64
}

func newStore(t *testing.T) *store {
	s := &store{mock: s3test.NewMock(t)}
	s.Endpoint = s3test.Serve(t, s.serve)
	return s
}

func (s *store) set(f storeFault) { s.fault.Store(int32(f)) }

func (s *store) serve(w http.ResponseWriter, r *http.Request) {
	n := s.requests.Add(1)
	switch fault := storeFault(s.fault.Load()); {
	case fault == storeAway:
		s3test.Fail(w, http.StatusServiceUnavailable, "ServiceUnavailable")
		return
	case fault == storeBehindProxy:
		w.WriteHeader([]int{http.StatusNotFound, http.StatusOK, http.StatusBadGateway}[n%3])
		fmt.Fprint(w, "<html>No route.</html>")
		return
	case fault == storeKeepsObjects && r.Method == http.MethodPost:
		s3test.Fail(w, http.StatusForbidden, "AccessDenied")
		return
	case fault == storeForgets && r.Method == http.MethodPut:
		return
	case fault == storeLosesAnswers && n%3 == 0:
		s.mock.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case fault == storeUneven && r.Method == http.MethodPut:
		s.putUnevenly(w, r, n)
		return
	case fault == storeSlow:
		time.Sleep(100 * time.Millisecond) // the injected delay
	}
	s.mock.ServeHTTP(w, r)
}

// putUnevenly performs a PUT with the faults of storeUneven, even if the client has canceled it.
func (s *store) putUnevenly(w http.ResponseWriter, r *http.Request, n int64) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	put := func(w http.ResponseWriter) {
		r.Body = io.NopCloser(bytes.NewReader(body))
		s.mock.ServeHTTP(w, r)
	}
	delay := func() { time.Sleep(250 * time.Millisecond) } // the injected delay
	switch n % 13 {
	case 0, 3:
		delay()
		put(w)
	case 4:
		s3test.Fail(w, http.StatusConflict, "ConditionalRequestConflict")
	case 7:
		put(w) // the answer is sent when the handler returns
		delay()
	case 10:
		put(httptest.NewRecorder())
		put(w)
	default:
		put(w)
	}
}

// request calls the S3 server directly, without faults.
func (s *store) request(method, key string, body []byte) []byte {
	answer := httptest.NewRecorder()
	s.mock.ServeHTTP(answer, httptest.NewRequest(method, "/"+s3test.Bucket+"/"+key, bytes.NewReader(body)))
	return answer.Body.Bytes()
}

func (s *store) has(key string) bool {
	answer := httptest.NewRecorder()
	s.mock.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/"+s3test.Bucket+"/"+key, nil))
	return answer.Code == http.StatusOK
}

func (s *store) remove(key string) {
	s.request(http.MethodPost, "", fmt.Appendf(nil, "<Delete><Object><Key>%s</Key></Object></Delete>", key))
}

// flip inverts one byte of an object.
func (s *store) flip(key string, at int) {
	data := s.request(http.MethodGet, key, nil)
	data[at] ^= 0xff
	s.request(http.MethodPut, key, data)
}

// keys returns the sorted keys that contain part.
func (s *store) keys(part string) (keys []string) {
	for _, key := range s.mock.Keys() {
		if strings.Contains(key, part) {
			keys = append(keys, key)
		}
	}
	return keys
}
