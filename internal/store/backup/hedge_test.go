package backup

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// reply is how a store treats one copy of a request.
type reply struct {
	millis int
	err    error
	flows  bool // the body is read during all that time
}

func raceWith(ctx context.Context, h *hedger, size int64, replies ...reply) (copies int, err error) {
	defer h.wait()
	_, err = h.race(ctx, size, func(ctx context.Context, n int, moved func()) func() error {
		copies++
		r := replies[min(n, len(replies)-1)]
		return func() error {
			for i := 0; i < r.millis/10 && waiting.Sleep(ctx, 10*time.Millisecond) == nil; i++ {
				if r.flows {
					moved()
				}
			}
			return cmp.Or(ctx.Err(), r.err)
		}
	})
	return copies, err
}

func TestHedgedRequest(t *testing.T) {
	conflict := errors.New("HTTP 409")
	usual, slow := reply{millis: 50}, reply{millis: 1000}
	for name, c := range map[string]struct {
		size    int64
		replies []reply
		millis  int64
		err     error
	}{
		"usual":              {0, []reply{usual}, 50, nil},
		"slow":               {0, []reply{slow, usual}, 150, nil},
		"slow twice":         {0, []reply{slow, slow, usual}, 350, nil},
		"slow answer":        {0, []reply{slow, {50, remote.ErrExists, false}}, 150, remote.ErrExists},
		"copies conflict":    {0, []reply{slow, {10, conflict, false}, {10, conflict, false}}, 1000, nil},
		"original conflicts": {0, []reply{{120, conflict, false}, usual}, 150, nil},
		"both conflict":      {0, []reply{{120, conflict, false}, {50, conflict, false}}, 150, conflict},
		"early failure":      {0, []reply{{10, conflict, false}}, 10, conflict},
		"narrow link":        {0, []reply{{1000, nil, true}}, 1000, nil},
		"larger than before": {1 << 20, []reply{slow}, 1000, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := new(hedger)
				h.noteAnswer(0, 50*time.Millisecond, false)
				began := time.Now()
				copies, err := raceWith(t.Context(), h, c.size, c.replies...)
				require.Equal(t, c.err, err)
				require.Len(t, c.replies, copies)
				require.Equal(t, c.millis, time.Since(began).Milliseconds())
			})
		})
	}
}

func TestHedgingStaysWithinItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		extraCopies := func(second reply) (extra int) {
			h := new(hedger)
			for i := range 1000 {
				copies, err := raceWith(t.Context(), h, 0, reply{millis: []int{10, 10, 10, 100}[i%4]}, second)
				require.NoError(t, err)
				extra += copies - 1
			}
			return extra
		}
		require.InDelta(t, 35, extraCopies(reply{millis: 10}), 1)
		require.InDelta(t, 12, extraCopies(reply{millis: 100}), 1, "copies that never win")
	})
}
