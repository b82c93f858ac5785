package table_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"
)

func TestALargeTableLoadsOnSeveralCoresAndDecodesAtOnceOnlyIfItsCodecAllows(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	const keys, malformed = 20_000, 777
	log, err := seglog.Open(t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
	require.NoError(t, err)
	defer log.Close()
	for round := range 2 {
		var records []seglog.Record
		for _, n := range rand.New(rand.NewPCG(1, uint64(round))).Perm(keys) {
			records = append(records, seglog.Record{Key: fmt.Appendf(nil, "key %05d", n), Value: fmt.Append(nil, round*n)})
		}
		_, err = log.Append(records, nil)
		require.NoError(t, err)
	}
	for _, concurrent := range []bool{false, true} {
		var running atomic.Int32
		var overlapped atomic.Bool
		loaded, err := table.Open(t.Context(), log, table.Codec[int]{Concurrent: concurrent, Decode: func(b []byte) (int, error) {
			if running.Add(1) > 1 {
				overlapped.Store(true)
			}
			defer running.Add(-1)
			n, err := strconv.Atoi(string(b))
			if n == malformed {
				err = errors.New("malformed")
			}
			return n, err
		}}, nil)
		require.NoError(t, err)
		n := 0
		for e, err := range loaded.Scan(t.Context(), table.Range{}) {
			got, _, getErr := loaded.Get(e.Key)
			if e.Key != fmt.Sprintf("key %05d", n) || (err != nil) != (n == malformed) || n != malformed && (e.Value != n || got != n || getErr != nil) {
				t.Fatalf("entry %d is %v, %v; a get has %d, %v", n, e, err, got, getErr)
			}
			n++
		}
		require.Equal(t, keys, n)
		require.True(t, concurrent || !overlapped.Load())
		require.NoError(t, loaded.Close())
	}
}
