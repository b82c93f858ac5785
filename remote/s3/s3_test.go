package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/remote"
)

func open(t *testing.T, at s3test.Endpoint) *Store {
	at.Setenv(t)
	store, err := Open(t.Context(), "s3://bucket/p")
	require.NoError(t, err)
	return store
}

// serveTLS returns a server with a certificate of its own, and the file that has the certificate.
func serveTLS(t *testing.T, handler http.Handler) (s3test.Endpoint, string) {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return s3test.Endpoint(server.URL), file
}

// everyCall returns the errors of Create, Read, List and Delete.
func everyCall(ctx context.Context, store *Store) []error {
	_, readErr := storetest.Get(ctx, store, "k", 0, 1)
	_, _, listErr := store.List(ctx, "", "")
	return []error{storetest.Put(ctx, store, "k", []byte("v")), readErr, listErr, store.Delete(ctx, "k")}
}

func requireRetriable(t *testing.T, err error, text string) {
	t.Helper()
	require.ErrorContains(t, err, text)
	for _, final := range []error{remote.ErrExists, remote.ErrNotFound, remote.ErrRefused} {
		require.NotErrorIs(t, err, final)
	}
}

func TestTheStoreKeepsTheContract(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, storetest.Suite{Keys: 100, LargeBytes: 5 << 20, New: func(t *testing.T) func() remote.Store {
			mock := s3test.NewMock(t)
			mock.Page, mock.EmptyPages = 7, true
			mock.Setenv(t)
			neighbor, err := Open(t.Context(), "s3://bucket")
			require.NoError(t, err)
			for _, key := range []string{"o", "p", "p-other/k", "p/", "p/a/", "p0"} { // two of them are a console's folders
				require.NoError(t, storetest.Put(t.Context(), neighbor, key, nil))
			}
			if scheme == "https" {
				at, authority := serveTLS(t, mock)
				at.Setenv(t)
				t.Setenv("AWS_CA_BUNDLE", authority)
			}
			return func() remote.Store {
				store, err := Open(t.Context(), "s3://bucket/p")
				require.NoError(t, err)
				return store
			}
		}}.Run)
	}
}

func TestAnswersAreRefusedOrRetriable(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, text string
		refused    bool
	}{
		{403, "AccessDenied", "access is denied (HTTP 403 AccessDenied: The server's text.)", true},
		{403, "InvalidAccessKeyId", "the credentials are wrong", true},
		{403, "SignatureDoesNotMatch", "the credentials are wrong", true},
		{403, "", "access is denied", true},
		{401, "Unauthorized", "access is denied", true},
		{404, "NoSuchBucket", "the bucket bucket does not exist", true},
		{404, "", "check the endpoint", false},
		{405, "", "check the endpoint", false},
		{200, "", "a web page", false},
		{403, "InvalidObjectState", "archive storage class", true},
		{301, "PermanentRedirect", "set AWS_REGION=eu-west-3", true},
		{400, "AuthorizationHeaderMalformed", "set AWS_REGION=eu-west-3", true},
		{400, "EntityTooLarge", "EntityTooLarge", true},
		{413, "", "limits the size", true},
		{501, "NotImplemented", "NotImplemented", true},
		{400, "ExpiredToken", "the credentials have expired", false},
		{403, "ExpiredToken", "the credentials have expired", false},
		{403, "RequestTimeTooSkewed", "the clock of this machine is wrong", false},
		{400, "RequestTimeout", "HTTP 400 RequestTimeout", false},
		{409, "ConditionalRequestConflict", "HTTP 409", false},
		{429, "TooManyRequests", "HTTP 429", false},
		{500, "InternalError", "HTTP 500", false},
		{502, "", "HTTP 502", false},
		{503, "SlowDown", "HTTP 503 SlowDown", false},
	} {
		t.Run(fmt.Sprint(c.status, c.code), func(t *testing.T) {
			var requests atomic.Int64
			s3test.Serve(t, func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				w.Header().Set("X-Amz-Bucket-Region", "eu-west-3")
				if c.code == "" {
					w.WriteHeader(c.status)
					fmt.Fprint(w, "<html><body>A proxy's page<br></body></html>")
				} else {
					s3test.Fail(w, c.status, c.code)
				}
			}).Setenv(t)
			t.Setenv("AWS_MAX_ATTEMPTS", "5")
			store, err := Open(t.Context(), "s3://bucket")
			require.NoError(t, err)
			for _, err := range everyCall(t.Context(), store) {
				if c.refused {
					require.ErrorIs(t, err, remote.ErrRefused)
					require.ErrorContains(t, err, c.text)
				} else {
					requireRetriable(t, err, c.text)
				}
				require.Less(t, len(err.Error()), 200, err)
			}
			if c.status != http.StatusOK { // after that, Create asks for the cause
				require.EqualValues(t, 4, requests.Load(), "one attempt per call")
			}
		})
	}
}

func TestFailuresOfTheConnectionAreExplained(t *testing.T) {
	untrusted, _ := serveTLS(t, s3test.NewMock(t))
	plain := "https" + s3test.NewMock(t).Endpoint[len("http"):]
	for at, text := range map[s3test.Endpoint]string{untrusted: "AWS_CA_BUNDLE", plain: "the server has no TLS"} {
		for _, err := range everyCall(t.Context(), open(t, at)) {
			require.ErrorIs(t, err, remote.ErrRefused)
			require.ErrorContains(t, err, text)
		}
	}
	hangsUp := s3test.Serve(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for _, err := range everyCall(t.Context(), open(t, hangsUp)) {
		requireRetriable(t, err, "the request failed")
	}
}

func TestACallEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	store := open(t, s3test.Serve(t, func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	for _, err := range everyCall(ctx, store) {
		require.ErrorIs(t, err, context.Canceled)
	}
}

func TestAnOwnClientGetsNewCredentialsWhenTheyExpire(t *testing.T) {
	mock, issued := s3test.NewMock(t), 0
	at := s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Security-Token") == "1" {
			s3test.Fail(w, http.StatusBadRequest, "ExpiredToken")
		} else {
			mock.ServeHTTP(w, r)
		}
	})
	at.Setenv(t)
	store, err := New(s3.New(s3.Options{
		BaseEndpoint: aws.String(string(at)), UsePathStyle: true, Region: "auto",
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenSupported,
		Credentials: aws.NewCredentialsCache(aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			issued++
			return aws.Credentials{AccessKeyID: s3test.AccessKey, SecretAccessKey: s3test.SecretKey, SessionToken: fmt.Sprint(issued)}, nil
		})),
	}), s3test.Bucket, "p/")
	require.NoError(t, err)
	requireRetriable(t, storetest.Put(t.Context(), store, "k", []byte("v")), "expired")
	require.NoError(t, storetest.Put(t.Context(), store, "k", []byte("v")))
	require.Equal(t, []string{"p/k"}, mock.Keys())
}

func TestCreateStreamsOnePlainPUT(t *testing.T) {
	for size, expect := range map[int64]string{2 << 20: "", continueThreshold: "100-continue"} {
		begun := make(chan struct{})
		store := open(t, s3test.Serve(t, func(_ http.ResponseWriter, r *http.Request) {
			assert.Equal(t, []any{"PUT", "/bucket/p/k", size, "*", expect, "UNSIGNED-PAYLOAD", ""},
				[]any{r.Method, r.URL.Path, r.ContentLength, r.Header.Get("If-None-Match"), r.Header.Get("Expect"),
					r.Header.Get("X-Amz-Content-Sha256"), r.Header.Get("Content-Encoding") + r.Header.Get("X-Amz-Checksum-Crc32")})
			_, err := io.CopyN(io.Discard, r.Body, 1000)
			close(begun)
			n, _ := io.Copy(io.Discard, r.Body)
			assert.NoError(t, err)
			assert.Equal(t, size-1000, n)
		}))
		body, feed := io.Pipe()
		go func() { // the second half exists only after the server has seen the start
			feed.Write(make([]byte, size/2))
			<-begun
			feed.Write(make([]byte, size/2))
		}()
		require.NoError(t, store.Create(t.Context(), "k", zeros{body, size}, size))
	}
}

// zeros is a body that knows its digest.
type zeros struct {
	io.Reader
	size int64
}

func (z zeros) MD5() ([]byte, error) {
	sum := md5.Sum(make([]byte, z.size))
	return sum[:], nil
}

func TestARejectionSurvivesAConnectionThatClosesDuringTheBody(t *testing.T) {
	mock := s3test.NewMock(t)
	require.NoError(t, storetest.Put(t.Context(), open(t, mock.Endpoint), "exists", []byte("v")))
	store := open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			_, _ = io.CopyN(io.Discard, r.Body, 1)
			panic(http.ErrAbortHandler)
		case strings.HasSuffix(r.URL.Path, "/denied"):
			s3test.Fail(w, http.StatusForbidden, "AccessDenied")
		default:
			mock.ServeHTTP(w, r)
		}
	}))
	body := make([]byte, 1<<20)
	require.ErrorIs(t, storetest.Put(t.Context(), store, "exists", body), remote.ErrExists)
	require.ErrorIs(t, storetest.Put(t.Context(), store, "denied", body), remote.ErrRefused)
	requireRetriable(t, storetest.Put(t.Context(), store, "new", body), "the request failed")
}

func TestAnErrorWithTheLastBytesLeavesNoObject(t *testing.T) {
	mock, failed := s3test.NewMock(t), errors.New("the checksum is wrong")
	server := httptest.NewServer(mock)
	body := iotest.DataErrReader(io.MultiReader(bytes.NewReader(make([]byte, 100)), iotest.ErrReader(failed)))
	require.ErrorIs(t, open(t, s3test.Endpoint(server.URL)).Create(t.Context(), "k", body, 100), failed)
	server.Close() // waits for the handler
	require.Empty(t, mock.Keys())
}

func TestParallelRequestsKeepTheirConnections(t *testing.T) {
	var arrived sync.WaitGroup
	var mu sync.Mutex
	connections := map[string]bool{}
	store := open(t, s3test.Serve(t, func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		connections[r.RemoteAddr] = true
		mu.Unlock()
		arrived.Done()
		arrived.Wait()
	}))
	for range 3 {
		arrived.Add(32)
		var calls sync.WaitGroup
		for range 32 {
			calls.Go(func() { assert.NoError(t, storetest.Put(t.Context(), store, "k", nil)) })
		}
		calls.Wait()
	}
	require.Less(t, len(connections), 48, "with 10 idle connections there would be 76")
}

// answering returns a store whose server sends these bytes to each request, and hangs up.
func answering(t *testing.T, head, body string) *Store {
	return open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if conn, _, err := http.NewResponseController(w).Hijack(); assert.NoError(t, err) {
			fmt.Fprintf(conn, "HTTP/1.1 %s\r\nConnection: close\r\n\r\n%s", strings.ReplaceAll(head, "\n", "\r\n"), body)
			conn.Close()
		}
	}))
}

func TestAnAnswerThatBreaksOffIsNoShortObject(t *testing.T) {
	for _, head := range []string{"206 OK\nContent-Range: bytes 0-9/10\nContent-Length: 10", "206 OK\nContent-Range: bytes 0-9/10", "200 OK\nContent-Length: 10"} {
		_, err := storetest.Get(t.Context(), answering(t, head, "0123"), "k", 0, 100)
		requireRetriable(t, err, "6 bytes before the end")
		require.False(t, errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF))
	}
	_, err := storetest.Get(t.Context(), answering(t, "200 OK", "0123"), "k", 0, 100)
	requireRetriable(t, err, "no length")
}

func TestAServerThatIgnoresRangesYieldsNoWrongBytes(t *testing.T) {
	store := answering(t, "200 OK\nContent-Length: 10", "0123456789")
	data, err := storetest.Get(t.Context(), store, "k", 0, 4)
	require.NoError(t, err)
	require.Equal(t, "0123", string(data))
	_, err = storetest.Get(t.Context(), store, "k", 2, 4)
	require.ErrorIs(t, err, remote.ErrRefused)
}

func TestABadListingIsNoEmptyStore(t *testing.T) {
	const start = "<ListBucketResult><IsTruncated>"
	for _, body := range []string{
		"",
		"<html><body>Welcome</body></html>",
		"<Error><Code>InternalError</Code></Error>",
		start + "false</IsTruncated><Contents><Key>p/a</Key></Contents><Cont",
		start + "false</IsTruncated><Contents><Key>p/a</Key></Contents>",
		start + "false</IsTruncated><Contents><Key>other</Key></Contents></ListBucketResult>",
		start + "true</IsTruncated></ListBucketResult>",
		start + "true</IsTruncated><NextContinuationToken>same</NextContinuationToken></ListBucketResult>",
	} {
		_, _, err := answering(t, "200 OK", body).List(t.Context(), "", "")
		require.Error(t, err, body)
	}
}

func TestDeleteReportsEachKeyThatRemains(t *testing.T) {
	result := func(code string) error {
		return open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			sum := md5.Sum(body)
			assert.Equal(t, base64.StdEncoding.EncodeToString(sum[:]), r.Header.Get("Content-MD5"))
			fmt.Fprintf(w, "<DeleteResult><Error><Key>p/a</Key><Code>NoSuchKey</Code></Error><Error><Key>p/b</Key><Code>%s</Code></Error></DeleteResult>", code)
		})).Delete(t.Context(), "a", "b")
	}
	require.NoError(t, result("NoSuchKey"))
	requireRetriable(t, result("InternalError"), "b remains: InternalError")
	require.ErrorIs(t, result("AccessDenied"), remote.ErrRefused)
}
