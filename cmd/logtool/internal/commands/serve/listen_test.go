package serve

import (
	"net"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/server"
)

func TestServeTunesItsLoopbackListener(t *testing.T) {
	l, err := new(serve).bind(server.Listener{Address: "127.0.0.1:0"}, server.Options{})
	require.NoError(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	accepted, err := l.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	if runtime.GOOS == "linux" { // elsewhere the listener only has to work
		size, lowWater := testkit.ReceiveBuffer(t, accepted.(*net.TCPConn))
		require.GreaterOrEqual(t, size, 1<<20)
		require.Equal(t, 1, lowWater, "a small request must wake the reader")
		require.Equal(t, "reno", testkit.CongestionControl(t, accepted.(*net.TCPConn)))
	}
}
