package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/remote"
)

func openDir(path string, o seglog.RemoteOptions) (*seglog.Dir, error) {
	return seglog.OpenDir(path, seglog.DirOptions{Remote: o, Logger: slog.New(slog.DiscardHandler)})
}

func put(t *testing.T, l *seglog.Log, size int) {
	_, err := l.Append([]seglog.Record{{Value: testkit.Noise(size)}}, nil)
	require.NoError(t, err)
}

// restoredEnd restores the store, and returns the log end of its only partition.
func restoredEnd(t *testing.T, store remote.Store, timeout time.Duration) int64 {
	point, err := seglog.RestoreFrom(t.Context(), store, filepath.Join(t.TempDir(), "copy"), seglog.RestoreFromOptions{Timeout: timeout})
	require.NoError(t, err)
	return point.Logs["t-0"].End
}

func TestBackupWorksWithEachProvider(t *testing.T) {
	mixing := s3test.Google
	mixing.OneHeaderFamily = false
	for name, profile := range map[string]s3test.Profile{
		"Amazon": s3test.Amazon, "Object Lock": s3test.AmazonLocked, "Google": s3test.Google, "Google with mixed headers": mixing, "R2": s3test.CloudflareR2,
	} {
		t.Run(name, func(t *testing.T) {
			mock := s3test.NewMock(t)
			mock.Profile = profile
			mock.Setenv(t)
			connect := func() remote.Store {
				store, err := Open(t.Context(), "s3://bucket/a b+ü=~")
				require.NoError(t, err)
				return store
			}
			o := seglog.RemoteOptions{Store: connect(), Sync: true, Window: time.Millisecond, Interval: 10 * time.Millisecond}
			old, err := openDir(t.TempDir(), o)
			require.NoError(t, err)
			defer old.Close()
			l := testkit.Create(t, old, "t", 0)
			for range 3 {
				put(t, l, 700_000)
			}
			testkit.Roll(t, l)
			require.NoError(t, old.Ship(t.Context()))
			require.Eventually(t, func() bool { // the segment has an object, and the first snapshot is gone
				keys := strings.Join(mock.Keys(), " ")
				return strings.Contains(keys, ".log") && !strings.Contains(keys, "snapshots/00000000000000000001-")
			}, time.Minute, 10*time.Millisecond)
			require.Zero(t, old.RemoteStats().FailedRequests)

			point, err := seglog.TakeOver(t.Context(), connect(), filepath.Join(t.TempDir(), "new"), seglog.RestoreFromOptions{})
			require.NoError(t, err)
			require.EqualValues(t, 3, point.Logs["t-0"].End)
			_, err = l.Append([]seglog.Record{{}}, nil)
			require.ErrorIs(t, errors.Join(err, old.Ship(t.Context())), seglog.ErrTakenOver)
		})
	}
}

func TestOpenDirRefusesAServerWithoutConditionalWrites(t *testing.T) {
	for want, profile := range map[string]s3test.Profile{"it ignores conditional writes": s3test.Garage, "it does not support conditional writes": s3test.BackblazeB2} {
		mock := s3test.NewMock(t)
		mock.Profile = profile
		_, err := openDir(t.TempDir(), seglog.RemoteOptions{Store: open(t, mock.Endpoint)})
		require.ErrorIs(t, err, remote.ErrRefused)
		require.ErrorContains(t, err, want)
		require.Empty(t, mock.Keys())
	}
}

// tidied removes each of the first objects as soon as it is created, as the clean-up of another writer can.
type tidied struct {
	remote.Store
	removals atomic.Int64
}

func (s *tidied) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	err := s.Store.Create(ctx, key, body, size)
	if err == nil && s.removals.Add(-1) >= 0 {
		err = s.Delete(ctx, key)
	}
	return err
}

func TestACleanUpDuringTheProbeDoesNotRefuseTheStore(t *testing.T) {
	store := &tidied{Store: open(t, s3test.NewMock(t).Endpoint)}
	store.removals.Store(2)
	dir, err := openDir(t.TempDir(), seglog.RemoteOptions{Store: store})
	require.NoError(t, err)
	require.NoError(t, dir.Close())
	require.Negative(t, store.removals.Load())
}

func TestALostAnswerDoesNotPassTheProbe(t *testing.T) {
	for lost := range int64(2) {
		for _, performed := range []bool{false, true} {
			mock := s3test.NewMock(t)
			mock.Profile = s3test.Garage
			var puts atomic.Int64
			_, err := openDir(t.TempDir(), seglog.RemoteOptions{Store: open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPut || puts.Add(1) != lost+1 {
					mock.ServeHTTP(w, r)
					return
				}
				if performed {
					mock.ServeHTTP(httptest.NewRecorder(), r)
				}
				_, _ = io.Copy(io.Discard, r.Body)
				panic(http.ErrAbortHandler)
			}))})
			require.ErrorContains(t, err, "it ignores conditional writes", "PUT %d, performed: %v", lost, performed)
		}
	}
}

func TestEachUploadAndDeletionHasOneChecksum(t *testing.T) {
	var requests int
	store := open(t, s3test.Serve(t, func(_ http.ResponseWriter, r *http.Request) {
		requests++
		body, _ := io.ReadAll(r.Body)
		sum, checksums := md5.Sum(body), http.Header{}
		for name, value := range r.Header {
			if strings.Contains(name, "Checksum") || name == "Content-Md5" || name == "X-Amz-Trailer" {
				checksums[name] = value
			}
		}
		assert.Equal(t, http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}, checksums)
	}))
	for _, size := range []int{0, 1, maxBuffered + 1} {
		data := testkit.Noise(size)
		require.NoError(t, storetest.Put(t.Context(), store, "k", data))
		seeker := bytes.NewReader(append([]byte("x"), data...))
		_, _ = seeker.ReadByte()
		require.NoError(t, store.Create(t.Context(), "k", seeker, int64(size)))
	}
	require.NoError(t, store.Delete(t.Context(), "k"))
	require.Equal(t, 7, requests)
}

func TestGoogleIsKnownByItsEndpoint(t *testing.T) {
	for endpoint, want := range map[string]bool{
		"https://storage.googleapis.com": true, "https://Storage.me-central2.rep.googleapis.com.:443/": true,
		"https://storage.googleapis.com.example": false, "https://notgoogleapis.com": false, "": false,
	} {
		require.Equal(t, want, isGoogleEndpoint(endpoint), endpoint)
	}
}

// pauseCounter counts the log lines about a pause for a takeover.
type pauseCounter struct{ atomic.Int64 }

func (c *pauseCounter) Write(line []byte) (int, error) {
	c.Add(int64(bytes.Count(line, []byte("shipping pauses"))))
	return len(line), nil
}

// shipWithoutDeletions ships a log to a bucket that refuses the clean-up, and returns the closed directory.
func shipWithoutDeletions(t *testing.T, mock *s3test.Mock, refusal string) (path string, o seglog.RemoteOptions) {
	o = seglog.RemoteOptions{Store: open(t, mock.Endpoint), Sync: true, Window: time.Millisecond, Interval: 10 * time.Millisecond}
	path = t.TempDir()
	dir, err := openDir(path, o)
	require.NoError(t, err)
	put(t, testkit.Create(t, dir, "t", 0), 10)
	require.NoError(t, dir.Ship(t.Context()))
	require.Eventually(t, func() bool { return dir.RemoteStats().CleanupErr != nil }, time.Minute, 10*time.Millisecond)
	require.ErrorContains(t, dir.RemoteStats().CleanupErr, "old objects stay")
	require.NoError(t, dir.Close())
	made, err := seglog.BackupTo(t.Context(), path, o.Store, seglog.BackupOptions{Window: time.Millisecond})
	require.NoError(t, err)
	require.Contains(t, made.CleanupRefused, refusal)
	return path, o
}

func TestABucketThatLocksItsObjectsWorks(t *testing.T) {
	mock := s3test.NewMock(t)
	mock.Profile = s3test.LockedR2
	path, o := shipWithoutDeletions(t, mock, "a retention rule of the bucket locks the object")
	dir, err := openDir(path, o)
	require.NoError(t, err)
	defer dir.Close()
	l := testkit.Partition(t, dir, "t", 0)
	put(t, l, 10)
	require.NoError(t, dir.Ship(t.Context()))

	point, err := seglog.TakeOver(t.Context(), o.Store, filepath.Join(t.TempDir(), "new"), seglog.RestoreFromOptions{})
	require.NoError(t, err)
	require.EqualValues(t, 2, point.Logs["t-0"].End)
	_, err = l.Append([]seglog.Record{{}}, nil)
	require.ErrorIs(t, errors.Join(err, dir.Ship(t.Context())), seglog.ErrTakenOver)
}

func TestALockIsNotTakenForAnObjectThatIsAbsent(t *testing.T) {
	store := open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			s3test.Fail(w, http.StatusConflict, "ObjectLockedByBucketPolicy")
		} else {
			s3test.Fail(w, http.StatusNotFound, "NoSuchKey")
		}
	}))
	require.ErrorIs(t, storetest.Put(t.Context(), store, "k", []byte("v")), remote.ErrRefused)
}

func TestCredentialsThatMayNotDeleteWork(t *testing.T) {
	effort.Slow(t)
	mock := s3test.NewMock(t)
	mock.Profile, mock.NoDeletes = s3test.AmazonLocked, true
	var log pauseCounter
	path, o := shipWithoutDeletions(t, mock, "access is denied")

	// Two earlier takeovers have left their requests to pause.
	for _, suffix := range []string{"", "-1"} {
		require.NoError(t, storetest.Put(t.Context(), o.Store, "packs/00000000000000000000-yield"+suffix, []byte("yield")))
	}
	o.Window = time.Hour
	dir, err := seglog.OpenDir(path, seglog.DirOptions{Remote: o, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	defer dir.Close()
	l, pauses := testkit.Partition(t, dir, "t", 0), func() int { return int(log.Load()) }
	writeFor := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			put(t, l, 10)
			require.NoError(t, dir.Ship(t.Context()))
		}
	}
	writeFor(1200 * time.Millisecond)
	require.Zero(t, pauses())
	require.NoError(t, storetest.Put(t.Context(), o.Store, "packs/00000000000000000000-yield-2", []byte("yield")))
	for pauses() == 0 {
		writeFor(100 * time.Millisecond)
	}
	writeFor(3300 * time.Millisecond)
	require.Equal(t, 1, pauses())
	require.Equal(t, l.Offsets().End, restoredEnd(t, o.Store, 0))
}

func TestAStartDuringAnOutageOutlastsAProxysPages(t *testing.T) {
	mock := s3test.NewMock(t)
	var status atomic.Int64
	o := seglog.RemoteOptions{Timeout: 100 * time.Millisecond, Store: open(t, s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if status := status.Load(); status != 0 {
			w.WriteHeader(int(status))
			fmt.Fprint(w, "<html>No route.</html>")
			return
		}
		mock.ServeHTTP(w, r)
	}))}
	path := t.TempDir()
	first, err := openDir(path, seglog.RemoteOptions{Store: o.Store})
	require.NoError(t, err)
	testkit.Create(t, first, "t", 0)
	require.NoError(t, first.Close())
	for i, page := range []int64{404, 200, 302} {
		status.Store(page)
		dir, err := openDir(path, o)
		require.NoError(t, err)
		put(t, testkit.Partition(t, dir, "t", 0), 10)
		status.Store(0)
		require.NoError(t, dir.Ship(t.Context()))
		require.EqualValues(t, i+1, restoredEnd(t, o.Store, 0))
		_ = dir.Close() // with this timeout the last point may fail on a busy machine
	}
}
