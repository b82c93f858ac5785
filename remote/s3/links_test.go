package s3

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/remote"
)

func TestASilentConnectionIsReplaced(t *testing.T) {
	mock := s3test.NewMock(t)
	var silent atomic.Value
	var cancel atomic.Value
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if silent.CompareAndSwap("", r.RemoteAddr) || silent.Load() == r.RemoteAddr {
			cancel.Load().(context.CancelFunc)() // as the caller's timeout does
			<-r.Context().Done()
			return
		}
		mock.ServeHTTP(w, r)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	authority := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	s3test.Endpoint(server.URL).Setenv(t)
	t.Setenv("AWS_CA_BUNDLE", authority)
	opened, err := Open(t.Context(), "s3://bucket")
	require.NoError(t, err)
	own, err := New(s3.New(s3.Options{BaseEndpoint: &server.URL, UsePathStyle: true, Region: "auto", HTTPClient: server.Client(), Credentials: aws.AnonymousCredentials{}}), "bucket", "")
	require.NoError(t, err)
	for _, store := range []*Store{opened, own} {
		silent.Store("")
		for _, want := range []error{context.Canceled, nil} {
			ctx, stop := context.WithCancel(t.Context())
			cancel.Store(stop)
			_, _, err := store.List(ctx, "", "")
			require.ErrorIs(t, err, want)
			stop()
		}
	}
}

// slowProxy takes a whole request, passes it on over one slow link, and does the same with the answer.
// A client that gives up does not get its share of the link back.
func slowProxy(t *testing.T, to http.Handler, bytesPerSecond int) s3test.Endpoint {
	var link sync.Mutex
	carry := func(n int) {
		for ; n > 0 && t.Context().Err() == nil; n -= 16 << 10 {
			link.Lock()
			time.Sleep(time.Duration(min(n, 16<<10)) * time.Second / time.Duration(bytesPerSecond)) // simulates the transfer time
			link.Unlock()
		}
	}
	return s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		carry(len(body))
		if r.Context().Err() != nil {
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		answer := httptest.NewRecorder()
		to.ServeHTTP(answer, r)
		carry(answer.Body.Len())
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = w.Write(answer.Body.Bytes())
	})
}

// As with 5 MB at 1 Mbit/s and a timeout of 10 seconds, the transfer takes four timeouts.
func TestTransfersMakeProgressBehindASlowProxy(t *testing.T) {
	effort.Slow(t)
	const timeout, size = 300 * time.Millisecond, 1_000_000
	store := func(prefix string) remote.Store {
		slowProxy(t, s3test.NewMock(t), int(size*time.Second/(4*timeout))).Setenv(t)
		s, err := Open(t.Context(), "s3://bucket/"+prefix)
		require.NoError(t, err)
		return s
	}
	shipped, single := store("shipped"), store("single")
	t.Run("shipping", func(t *testing.T) {
		t.Parallel()
		dir, err := openDir(t.TempDir(), seglog.RemoteOptions{Store: shipped, Timeout: timeout})
		require.NoError(t, err)
		defer dir.Close()
		put(t, testkit.Create(t, dir, "t", 0), size)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, dir.Ship(ctx))
		require.EqualValues(t, 1, restoredEnd(t, shipped, timeout))
	})
	t.Run("a single backup", func(t *testing.T) {
		t.Parallel()
		path := t.TempDir()
		dir := testkit.OpenDir(t, path, seglog.DirOptions{})
		put(t, testkit.Create(t, dir, "t", 0), size)
		require.NoError(t, dir.Close())
		_, err := seglog.BackupTo(t.Context(), path, single, seglog.BackupOptions{Timeout: timeout})
		require.NoError(t, err)
		report, err := seglog.VerifyBackup(t.Context(), single, seglog.VerifyBackupOptions{Timeout: timeout})
		require.NoError(t, err)
		require.Empty(t, report.Damage)
		require.Greater(t, report.Bytes, int64(size))
	})
}

func TestAListingGetsPastManyDeleteMarkers(t *testing.T) {
	const markers, timeout = 60, 200 * time.Millisecond
	mock := s3test.NewMock(t)
	mock.Profile, mock.Page = s3test.AmazonLocked, 1
	var lists atomic.Int64
	store := open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			time.Sleep(timeout / 20) // the pages together take three timeouts
			if lists.Add(1)%25 == 0 {
				s3test.Fail(w, http.StatusServiceUnavailable, "SlowDown")
				return
			}
		}
		mock.ServeHTTP(w, r)
	}))
	var keys []string
	for i := range markers {
		keys = append(keys, fmt.Sprintf("e/%03d", i))
	}
	require.NoError(t, store.Delete(t.Context(), keys...))
	require.NoError(t, storetest.Put(t.Context(), store, "e/live", nil))
	reader := backup.NewReader(store, timeout)
	page, _, err := reader.List(t.Context(), "e/", "")
	require.NoError(t, err)
	require.Equal(t, []remote.Object{{Key: "e/live"}}, page)
	require.Less(t, lists.Load(), int64(markers+20), "no retry starts from the first page")

	require.NoError(t, storetest.Put(t.Context(), store, "e/001", nil))
	page, _, err = reader.List(t.Context(), "e/", "")
	require.NoError(t, err)
	require.Equal(t, []remote.Object{{Key: "e/001"}}, page, "a new listing does")
}

// A NAT forgets all connections at once. The first one falls silent before its answer, or in the middle of it.
func TestAStallCostsOneOfTheIdleConnections(t *testing.T) {
	const idle, content = 8, "content"
	for _, client := range []s3.HTTPClient{awshttp.NewBuildableClient(), &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: idle}}} {
		for _, inBody := range []bool{false, true} {
			var forgotten sync.Map
			var arrived sync.WaitGroup
			var stalls atomic.Int64
			arrived.Add(idle)
			endpoint := s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Length", fmt.Sprint(len(content)))
				if r.URL.Path == "/bucket/first" {
					forgotten.Store(r.RemoteAddr, true)
					arrived.Done()
					arrived.Wait()
				} else if _, silent := forgotten.Load(r.RemoteAddr); silent {
					stalls.Add(1)
					if inBody {
						w.(http.Flusher).Flush()
					}
					<-r.Context().Done()
					return
				}
				_, _ = io.WriteString(w, content)
			})
			options := s3.Options{BaseEndpoint: aws.String(string(endpoint)), UsePathStyle: true, Region: "auto", HTTPClient: client, Credentials: aws.AnonymousCredentials{}}
			store, err := New(s3.New(options), "bucket", "")
			require.NoError(t, err)
			read := func(key string, timeout time.Duration) error {
				return backup.NewReader(store, timeout).Read(t.Context(), key, 0, int64(len(content)), func(r io.Reader) error {
					_, err := io.ReadAll(r)
					return err
				})
			}
			require.NoError(t, waiting.InParallel(t.Context(), idle, idle, func(context.Context, int) error { return read("first", time.Minute) }))
			require.Eventually(t, func() bool { return read("later", 100*time.Millisecond) == nil }, time.Minute, time.Millisecond)
			require.LessOrEqual(t, stalls.Load(), int64(1))
		}
	}
}
