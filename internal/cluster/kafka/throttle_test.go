package kafka

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestATimeoutLeavesOutEachPauseOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		began := time.Now()
		throttle.add(10 * time.Second)
		ctx, cancel := throttle.withTimeout(t.Context(), 30*time.Second)
		defer cancel()
		time.Sleep(5 * time.Second) // the next pause overlaps the first
		throttle.add(time.Minute)
		throttle.add(time.Second)
		<-ctx.Done()
		require.Equal(t, 95*time.Second, time.Since(began))
	})
}

func TestAPauseExtendsTheDeadlinesOfAConnection(t *testing.T) {
	for name, transfer := range map[string]func(io.ReadWriter, []byte) (int, error){"read": io.ReadWriter.Read, "write": io.ReadWriter.Write} {
		synctest.Test(t, func(t *testing.T) {
			var throttle Throttle
			near, _ := net.Pipe()
			conn := throttle.wrap(near)
			for timeout, want := range map[time.Duration]time.Duration{time.Second: 61 * time.Second, 0: 0} {
				began := time.Now()
				require.NoError(t, conn.SetDeadline(began.Add(timeout)))
				throttle.add(time.Minute)
				_, err := transfer(conn, []byte{0})
				require.ErrorIs(t, err, os.ErrDeadlineExceeded, name)
				require.Equal(t, want, time.Since(began), name)
			}
		})
	}
}
