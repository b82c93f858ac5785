package s3test

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Mock is an in-memory server for the four S3 requests that seglog makes. Set its fields before the first
// request.
type Mock struct {
	Endpoint
	Profile
	// Page, if not 0, is the maximum number of keys in one page of a listing.
	Page int
	// EmptyPages makes each listing start with an empty page that has a continuation token.
	EmptyPages bool
	// NoDeletes refuses each key of a deletion, as for credentials without s3:DeleteObject.
	NoDeletes bool

	mu      sync.Mutex
	objects map[string][]byte
	markers map[string]bool // the keys whose current version is a delete marker
}

// NewMock starts a server with one empty bucket, named by Bucket. The server stops when the test ends.
func NewMock(tb testing.TB) *Mock {
	m := &Mock{objects: map[string][]byte{}, markers: map[string]bool{}}
	m.Endpoint = Serve(tb, m.ServeHTTP)
	return m
}

// Serve starts an HTTP server that stops when the test ends.
func Serve(tb testing.TB, handler http.HandlerFunc) Endpoint {
	server := httptest.NewServer(handler)
	tb.Cleanup(server.Close)
	return Endpoint(server.URL)
}

// Fail sends an error response in S3's XML format.
func Fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>The server's text.</Message></Error>", code)
}

// Keys returns the keys of all objects, sorted.
func (m *Mock) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

func (m *Mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	body, err := io.ReadAll(r.Body)
	if m.Google {
		w.Header().Set("X-GUploader-UploadID", "id")
	}
	switch status, code := m.refusal(r, body); {
	case err != nil:
		Fail(w, http.StatusBadRequest, "IncompleteBody")
	case status != 0:
		Fail(w, status, code)
	case bucket != Bucket:
		Fail(w, http.StatusNotFound, "NoSuchBucket")
	case r.Method == http.MethodPut && r.ContentLength < 0:
		Fail(w, http.StatusLengthRequired, "MissingContentLength")
	case r.Method == http.MethodPut:
		m.put(w, r, key, body)
	case r.Method == http.MethodGet && key != "":
		m.get(w, r, key)
	case r.Method == http.MethodGet:
		m.list(w, r)
	default:
		m.delete(w, body)
	}
}

func (m *Mock) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, exists := m.objects[key]; exists && m.BucketLock {
		Fail(w, http.StatusConflict, "ObjectLockedByBucketPolicy")
		return
	} else if exists && m.onlyIfAbsent(r) {
		Fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	m.objects[key] = body
	delete(m.markers, key)
}

func (m *Mock) get(w http.ResponseWriter, r *http.Request, key string) {
	m.mu.Lock()
	data, found := m.objects[key]
	m.mu.Unlock()
	if !found {
		Fail(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
}

type object struct {
	Key  string
	Size int
}

func (m *Mock) list(w http.ResponseWriter, r *http.Request) {
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []object
	}
	query, size := r.URL.Query(), cmp.Or(m.Page, 1000)
	after, continued := strings.CutPrefix(query.Get("continuation-token"), "after ")
	if !continued {
		after = query.Get("start-after")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	page.IsTruncated = m.EmptyPages && !continued
	keys := slices.AppendSeq(slices.Collect(maps.Keys(m.objects)), maps.Keys(m.markers))
	prefix := query.Get("prefix")
	keys = slices.DeleteFunc(keys, func(key string) bool { return key <= after || !strings.HasPrefix(key, prefix) })
	slices.Sort(keys)
	for _, key := range keys {
		if page.IsTruncated {
			break
		}
		if !m.markers[key] {
			page.Contents = append(page.Contents, object{key, len(m.objects[key])})
		}
		after, size = key, size-1
		page.IsTruncated = size == 0
	}
	if page.IsTruncated {
		page.NextContinuationToken = "after " + after
	}
	_ = xml.NewEncoder(w).Encode(page) // the client may have disconnected
}

func (m *Mock) delete(w http.ResponseWriter, body []byte) {
	var request struct{ Object []object }
	if xml.Unmarshal(body, &request) != nil || len(request.Object) == 0 || len(request.Object) > 1000 {
		Fail(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	type failure struct{ Key, Code string }
	var result struct {
		XMLName xml.Name `xml:"DeleteResult"`
		Error   []failure
	}
	for _, o := range request.Object {
		if m.NoDeletes {
			result.Error = append(result.Error, failure{o.Key, "AccessDenied"})
			continue
		}
		if _, exists := m.objects[o.Key]; exists && m.BucketLock {
			result.Error = append(result.Error, failure{o.Key, "ObjectLockedByBucketPolicy"})
			continue
		}
		delete(m.objects, o.Key)
		if m.Versioned {
			m.markers[o.Key] = true
		}
	}
	_ = xml.NewEncoder(w).Encode(result) // the client may have disconnected
}
