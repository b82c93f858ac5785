package share

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

func TestNoDeadLetterCopiesARecordAfterItsErasure(t *testing.T) {
	clocked(t, Settings{Lookback: -1, DeadLetterTopic: "dlq.jobs", CopyRecords: true}, func(t *testing.T, w *world) {
		letters := w.create("dlq.jobs", acceptsLetters)
		w.add(2)
		w.fetch("a", 2)
		writing := make(chan struct{})
		stall := sync.OnceFunc(func() {
			close(writing)
			time.Sleep(time.Second) // of the fake clock: the erasure comes while the copy is being written
		})
		w.disk.FS().(*faultfs.FS).Do(faultfs.Op(faultfs.Write).Name("*/dlq.jobs-0/*.log"), func(faultfs.Call) error {
			stall()
			return nil
		})
		w.ack("a", 0, 0, Reject)
		<-writing
		_, err := w.log("jobs").Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{[]byte("k0"), []byte("k1")}})
		require.NoError(t, err)
		require.EqualValues(t, 1, letters.Offsets().End, "Erase waits for the letter that is being written")

		w.ack("a", 1, 1, Reject)
		pass(time.Second)
		require.Len(t, w.letters(), 2)
		require.Empty(t, w.letters()[1]["value"])
	})
}
