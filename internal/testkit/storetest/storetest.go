// Package storetest checks the contract of remote.Store.
package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/remote"
)

// Suite tests one kind of store.
type Suite struct {
	// New makes an empty store. Each call of connect returns another client of it.
	New func(t *testing.T) (connect func() remote.Store)
	// Keys is the length of the long listing, and LargeBytes the size of the large object.
	Keys       int
	LargeBytes int64
	// SortsByDirectory is for a server that lists "a/x" before "a-b" and "a.b", and not after "a", as
	// SeaweedFS does. seglog's own keys have no such pairs.
	SortsByDirectory bool
}

// Run has one subtest for each promise.
func (s Suite) Run(t *testing.T) {
	one := func(test func(*testing.T, remote.Store)) func(*testing.T) {
		return func(t *testing.T) { test(t, s.New(t)()) }
	}
	t.Run("an object comes back", one(roundTrip))
	t.Run("a range ends with the object", one(ranges))
	t.Run("an object is never replaced", one(neverReplaced))
	t.Run("one of eight racers wins", s.race)
	t.Run("a failed body leaves no object", one(failedBody))
	t.Run("an ended context creates nothing", one(endedContext))
	t.Run("a listing is in byte order", one(s.order))
	t.Run("only the named objects are deleted", one(deletion))
	t.Run("many keys", one(s.manyKeys))
	t.Run("a large object", one(s.large))
}

// Put creates an object from a reader that cannot seek.
func Put(ctx context.Context, store remote.Store, key string, data []byte) error {
	return store.Create(ctx, key, struct{ io.Reader }{bytes.NewReader(data)}, int64(len(data)))
}

// Get reads a range of an object.
func Get(ctx context.Context, store remote.Store, key string, position, length int64) ([]byte, error) {
	r, err := store.Read(ctx, key, position, length)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	return data, errors.Join(err, r.Close())
}

// List returns all pages of a listing.
func List(tb testing.TB, store remote.Store, prefix, after string) (all []remote.Object) {
	tb.Helper()
	for {
		page, more, err := store.List(tb.Context(), prefix, after)
		require.NoError(tb, err)
		if all = append(all, page...); !more {
			return all
		}
		require.NotEmpty(tb, page, "a page before other objects")
		require.Greater(tb, page[len(page)-1].Key, after)
		after = page[len(page)-1].Key
	}
}

func noise(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

func requireContent(t *testing.T, store remote.Store, key string, want []byte) {
	t.Helper()
	got, err := Get(t.Context(), store, key, 0, math.MaxInt64)
	require.NoError(t, err, key)
	require.True(t, bytes.Equal(want, got), "%s has %d bytes: %.40q, want %d: %.40q", key, len(got), got, len(want), want)
}

func requireMissing(t *testing.T, store remote.Store, key string) {
	t.Helper()
	_, err := Get(t.Context(), store, key, 0, 1)
	require.ErrorIs(t, err, remote.ErrNotFound, key)
}

func roundTrip(t *testing.T, store remote.Store) {
	require.Empty(t, List(t, store, "", ""))
	requireMissing(t, store, "a")
	for key, size := range map[string]int64{"a": 1, "empty": 0, "b/c/d.log": 300_000, "b/topic.x_Y-AQ_-/0/1": 10, "b/ü +%20&=": 10} {
		data, _ := io.ReadAll(noise(size))
		require.NoError(t, Put(t.Context(), store, key, data), key)
		requireContent(t, store, key, data)
		require.Contains(t, List(t, store, "", ""), remote.Object{Key: key, Size: size})
	}
	requireMissing(t, store, "b/c/e.log")
	require.NoError(t, store.Create(t.Context(), "part", strings.NewReader("only a part"), 4))
	requireContent(t, store, "part", []byte("only"))
}

func ranges(t *testing.T, store remote.Store) {
	const data = "0123456789"
	require.NoError(t, Put(t.Context(), store, "k", []byte(data)))
	for _, position := range []int64{0, 1, 9, 10, 11, 1 << 40} {
		for _, length := range []int64{1, 2, 9, 10, 11, 1 << 40, math.MaxInt64} {
			want := data[min(position, 10):]
			got, err := Get(t.Context(), store, "k", position, length)
			require.NoError(t, err, "%d bytes from %d", length, position)
			require.Equal(t, want[:min(length, int64(len(want)))], string(got), "%d bytes from %d", length, position)
		}
	}
}

// putUntilAnswered repeats a Put whose outcome is unknown, as seglog does. MinIO may close a connection
// after it has refused an upload, and the next request on that connection then fails.
func putUntilAnswered(t *testing.T, store remote.Store, key string, data []byte) (err error) {
	for range 8 {
		if err = Put(t.Context(), store, key, data); err == nil || errors.Is(err, remote.ErrExists) {
			break
		}
		t.Logf("another attempt after: %v", err)
	}
	return err
}

func neverReplaced(t *testing.T, store remote.Store) {
	for _, first := range []string{"first", ""} {
		key := "a/k" + first
		require.NoError(t, putUntilAnswered(t, store, key, []byte(first)))
		for _, second := range [][]byte{[]byte(first), []byte("second"), nil, make([]byte, 5<<20)} {
			require.ErrorIs(t, putUntilAnswered(t, store, key, second), remote.ErrExists)
		}
		requireContent(t, store, key, []byte(first))
	}
	require.Equal(t, []remote.Object{{Key: "a/k"}, {Key: "a/kfirst", Size: 5}}, List(t, store, "", ""))
}

func (s Suite) race(t *testing.T) {
	connect := s.New(t)
	var clients [8]remote.Store
	for i := range clients {
		clients[i] = connect()
	}
	content := func(racer int) []byte { return bytes.Repeat([]byte{byte(racer)}, 1000+racer) }
	key := func(round int) string { return fmt.Sprint("race/", round) }
	var results [5][len(clients)]error
	var wg sync.WaitGroup
	for round := range results { // the rounds overlap, because a server may let each loser wait for a second
		start := make(chan struct{})
		for i, client := range clients {
			wg.Go(func() {
				<-start
				results[round][i] = Put(t.Context(), client, key(round), content(i))
			})
		}
		close(start)
	}
	wg.Wait()
	for round, results := range results {
		winner := slices.Index(results[:], nil)
		require.NotEqual(t, -1, winner, "%v", results)
		for i, err := range results {
			if err != nil && !errors.Is(err, remote.ErrExists) {
				err = putUntilAnswered(t, clients[i], key(round), content(i))
			}
			require.Equal(t, i != winner, errors.Is(err, remote.ErrExists), "%v", results)
		}
		requireContent(t, clients[0], key(round), content(winner))
	}
}

func failedBody(t *testing.T, store remote.Store) {
	broken := iotest.ErrReader(errors.New("the disk failed"))
	for _, size := range []int64{10, 9 << 20} {
		for name, body := range map[string]io.Reader{
			"at once":       broken,
			"in the middle": io.MultiReader(noise(size/2), broken),
			"last byte":     io.MultiReader(noise(size-1), broken),
			"too short":     noise(size - 1),
		} {
			key := fmt.Sprint(name, size)
			err := store.Create(t.Context(), key, body, size)
			require.Error(t, err, key)
			require.NotErrorIs(t, err, remote.ErrExists, key)
			requireMissing(t, store, key)
			require.NoError(t, Put(t.Context(), store, key, []byte("again")), key)
		}
	}
	for _, o := range List(t, store, "", "") {
		requireContent(t, store, o.Key, []byte("again"))
	}
}

func endedContext(t *testing.T, store remote.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, Put(ctx, store, "k", []byte("v")), context.Canceled)
	_, _, err := store.List(ctx, "", "")
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, List(t, store, "", ""))
}

// order has names that sort differently as keys and as the entries of directories.
func (s Suite) order(t *testing.T, store remote.Store) {
	var all []remote.Object
	for _, key := range []string{"Z", "a-b/0/x", "a.b", "a/1/x", "a/10/x", "a/2/x", "a/2/y", "a/z", "a0", "ab/x", "b/x"} {
		if s.SortsByDirectory && strings.ContainsAny(key, "-.") {
			continue
		}
		require.NoError(t, Put(t.Context(), store, key, []byte(key)))
		all = append(all, remote.Object{Key: key, Size: int64(len(key))})
	}
	afters := []string{"", "a/2/xx", "a/3/x", "z"}
	if !s.SortsByDirectory {
		afters = append(afters, "a", "a/", "a/1")
	}
	for _, o := range all {
		afters = append(afters, o.Key)
	}
	for _, prefix := range []string{"", "a/", "a/1/", "b/", "missing/"} {
		for _, after := range afters {
			var want []remote.Object
			for _, o := range all {
				if strings.HasPrefix(o.Key, prefix) && o.Key > after {
					want = append(want, o)
				}
			}
			require.Equal(t, want, List(t, store, prefix, after), "below %q, after %q", prefix, after)
		}
	}
}

func deletion(t *testing.T, store remote.Store) {
	require.NoError(t, store.Delete(t.Context(), "missing"))
	for _, key := range []string{"a/b/1", "a/b/10", "c/d/1"} {
		require.NoError(t, Put(t.Context(), store, key, []byte("old")))
	}
	require.NoError(t, store.Delete(t.Context()))
	require.NoError(t, store.Delete(t.Context(), "a/b/1", "a/missing", "c/d/1", "missing/1"))
	requireMissing(t, store, "a/b/1")
	require.Equal(t, []remote.Object{{Key: "a/b/10", Size: 3}}, List(t, store, "", ""))
	require.NoError(t, Put(t.Context(), store, "c/d/1", []byte("new")))
	requireContent(t, store, "c/d/1", []byte("new"))
}

func (s Suite) manyKeys(t *testing.T, store remote.Store) {
	want, keys, results := make([]remote.Object, s.Keys), make([]string, s.Keys), make([]error, s.Keys)
	var wg sync.WaitGroup
	for worker := range 32 {
		wg.Go(func() {
			for i := worker; i < s.Keys; i += 32 {
				keys[i] = fmt.Sprintf("many/%02d/%06d", i/300, i)
				want[i] = remote.Object{Key: keys[i], Size: int64(i % 7)}
				results[i] = Put(t.Context(), store, keys[i], make([]byte, i%7))
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(results...))
	require.Equal(t, want, List(t, store, "", ""))
	require.Equal(t, want[2:], List(t, store, "many/", keys[1]))
	for batch := range slices.Chunk(keys[1:], remote.MaxDelete) {
		require.NoError(t, store.Delete(t.Context(), batch...))
	}
	require.Equal(t, want[:1], List(t, store, "", ""))
}

func (s Suite) large(t *testing.T, store remote.Store) {
	require.NoError(t, store.Create(t.Context(), "large", noise(s.LargeBytes), s.LargeBytes))
	require.Equal(t, []remote.Object{{Key: "large", Size: s.LargeBytes}}, List(t, store, "", ""))
	want, length := noise(s.LargeBytes), s.LargeBytes/3+1
	for position := int64(0); position < s.LargeBytes; position += length {
		got, err := Get(t.Context(), store, "large", position, length)
		require.NoError(t, err)
		part, _ := io.ReadAll(io.LimitReader(want, length))
		require.True(t, bytes.Equal(part, got), "from %d", position)
	}
}
