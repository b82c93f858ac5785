package embedding_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
)

// Three transactional producers and a plain writer append with random conditions. The model is
// the offsets of each key's records, from which an abort removes those of its transaction.
func TestConditionsInTransactionsAgreeWithAModel(t *testing.T) {
	for seed := range level.Seeds(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		opts := inMemory()
		opts.SegmentBytes, opts.KeyIndex = 1024, seed%2 == 0
		l := testkit.OpenLog(t, "accounts-0", opts)
		var (
			end       int64
			counted   = map[string][]int64{}
			written   = map[string][]int64{} // aborted records too
			producers [3]seglog.Producer
			open      [3][]int64
		)
		for i := range producers {
			producers[i] = seglog.Producer{ID: int64(i), Transactional: true}
		}
		for step := range 300 {
			who, key := random.IntN(len(producers)+1), fmt.Sprint("key", random.IntN(4))
			if random.IntN(60) == 0 {
				l = testkit.Reopen(t, l, opts)
			}
			// Producer 0 ends its transactions rarely, so the last stable offset lags.
			if who < len(producers) && len(open[who]) > 0 && random.IntN([]int{15, 3, 3}[who]) == 0 {
				result := seglog.TransactionResult(random.IntN(2))
				ok(t)(l.EndTransaction(producers[who], result, nil))
				for key, offsets := range counted {
					counted[key] = slices.DeleteFunc(offsets, func(o int64) bool { return result == seglog.Abort && slices.Contains(open[who], o) })
				}
				open[who], end = nil, end+1
				continue
			}

			want := seglog.ConflictError{Key: []byte(key), Actual: fromEnd(counted[key], 0)}
			want.Expected = []int64{want.Actual, want.Actual, fromEnd(written[key], random.IntN(3))}[random.IntN(3)]
			o := seglog.AppendOptions{If: seglog.KeyAt(want.Key, want.Expected)}
			if random.IntN(5) == 0 {
				want = seglog.ConflictError{Expected: end - random.Int64N(2), Actual: end}
				o.If = seglog.EndsAt(want.Expected)
			}
			if who < len(producers) {
				o.Producer = &producers[who]
			}
			at, err := l.Append(kv(key, "v"), &o)
			if want.Expected != want.Actual {
				var conflict *seglog.ConflictError
				require.ErrorAs(t, err, &conflict, "seed %d, step %d", seed, step)
				require.Equal(t, want, *conflict, "seed %d, step %d", seed, step)
				continue
			}
			require.NoError(t, err, "seed %d, step %d", seed, step)
			require.Equal(t, end, at.BaseOffset)
			if who < len(producers) {
				producers[who].Sequence++
				open[who] = append(open[who], end)
			}
			counted[key], written[key], end = append(counted[key], end), append(written[key], end), end+1
		}
		for who, p := range producers {
			if len(open[who]) > 0 {
				ok(t)(l.EndTransaction(p, seglog.Commit, nil))
			}
		}
		for key, offsets := range counted {
			require.True(t, slices.Equal(offsets, byKey(t, l, key, nil)), "seed %d, %s", seed, key)
		}
	}
}

// fromEnd returns the offset that is n places before the last one, or NoOffset.
func fromEnd(offsets []int64, n int) int64 {
	if n >= len(offsets) {
		return seglog.NoOffset
	}
	return offsets[len(offsets)-1-n]
}

// interruptedFS calls a function before the next read of a .log file.
type interruptedFS struct {
	seglog.FS
	next *atomic.Pointer[func()]
}

type interruptedFile struct {
	seglog.File
	next *atomic.Pointer[func()]
}

func (fs interruptedFS) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	f, err := fs.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return interruptedFile{f, fs.next}, nil
}

func (f interruptedFile) ReadAt(b []byte, at int64) (int, error) {
	if do := f.next.Swap(nil); do != nil {
		(*do)()
	}
	return f.File.ReadAt(b, at)
}

func TestAnAbortDuringTheLookupOfAKeyIsNoticed(t *testing.T) {
	for _, writtenBefore := range []bool{true, false} {
		t.Run(fmt.Sprint("written before the lookup: ", writtenBefore), func(t *testing.T) {
			var during atomic.Pointer[func()]
			opts := inMemory()
			opts.FS = interruptedFS{opts.FS, &during}
			l := testkit.OpenLog(t, "accounts-0", opts)
			ok(t)(l.Append(kv("a", "committed"), nil))
			p := seglog.Producer{ID: 1, Transactional: true}
			write := func() { ok(t)(l.Append(kv("a", "aborted"), &seglog.AppendOptions{Producer: &p})) }
			if writtenBefore {
				write()
			}
			abort := func() {
				if !writtenBefore {
					write()
				}
				ok(t)(l.EndTransaction(p, seglog.Abort, nil))
			}
			during.Store(&abort)

			_, err := l.Append(kv("a", "next"), &seglog.AppendOptions{If: seglog.KeyAt([]byte("a"), 1)})
			var conflict *seglog.ConflictError
			require.ErrorAs(t, err, &conflict)
			require.Equal(t, seglog.ConflictError{Key: []byte("a"), Expected: 1, Actual: 0}, *conflict)
		})
	}
}
