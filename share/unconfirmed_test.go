package share

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

func TestFailedAcknowledgementIsUnconfirmed(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		t.Run(kind.String(), func(t *testing.T) {
			disk := newDisk()
			w := newWorld(t, fromStart, on(disk))
			w.add(2)
			w.join("m")
			w.fetch("m", 2)
			ack := Ack{0, 1, []int8{Accept}}
			disk.FS().(*faultfs.FS).Fail(faultfs.Op(kind), syscall.EIO)
			refused := w.try("other", ack)
			require.Error(t, refused)
			require.NotErrorIs(t, refused, seglog.ErrUnconfirmed)

			var written *seglog.UnconfirmedError
			require.ErrorAs(t, w.try("m", ack), &written)
			require.ErrorIs(t, written, syscall.EIO)
			disk.Heal()
			if kind == faultfs.Sync {
				require.ErrorIs(t, written.Wait(ctx), seglog.ErrFailed)
				return
			}
			require.NoError(t, written.Wait(ctx))
			w.cutPower(0)
			require.EqualValues(t, 2, w.at().Start)
		})
	}
}
