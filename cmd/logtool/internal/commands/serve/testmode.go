package serve

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/monitor"
	"github.com/seglog/seglog/cmd/logtool/internal/testcontrol"
	"github.com/seglog/seglog/internal/testbroker"
	"github.com/seglog/seglog/server"
)

// testListen is the default of --listen under --test.
const testListen = "127.0.0.1:0"

// testSettings are the defaults of --test that have a key. Package servertest has the same.
var testSettings = map[string]string{
	"group.min.session.timeout.ms":         "1",
	"seglog.accept.any.replication.factor": "true",
}

var errStdinEnded = errors.New("the standard input has ended")

// testMode has the flags for a server that another program starts, and the state that outlasts a restart.
type testMode struct {
	on, stopWithStdin, newSession bool

	warnings   []string // about keys of --set that have no effect
	faults     testbroker.Faults
	commands   <-chan app.InputLine // nil without --test
	temporary  bool                 // the server removes its directory in the end
	restarting bool
}

func (t *testMode) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&t.on, "test", false, "be a test's broker, with faults by command on stdin")
	cmd.Flags().BoolVar(&t.stopWithStdin, "stop-with-stdin", false, "stop when stdin ends, as it does with a parent process")
	cmd.Flags().BoolVar(&t.newSession, "new-session", false, "leave the parent's process group, and so avoid its signals")
}

// followStdin returns a context that ends with the standard input, if the flags ask for that. Under
// --test it starts to read the commands instead, so that all of them run before the server stops.
func (s *serve) followStdin(cmd *cobra.Command) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(cmd.Context())
	switch {
	case s.test.on:
		s.test.commands = app.ReadLines(ctx, s.app.Stdin, app.LineBuffer)
	case s.test.stopWithStdin:
		go func() {
			io.Copy(io.Discard, s.app.Stdin) // an input that fails has ended too
			cancel(errStdinEnded)
		}()
	}
	return ctx, func() { cancel(nil) }
}

// skipDiskWaits turns off the syncs and the disk reserve, unless a flag asks for them.
func (s *serve) skipDiskWaits(cmd *cobra.Command, config *server.Config) {
	if !cmd.Flags().Changed("sync") && !s.journal {
		config.Server.Sync = seglog.SyncNever
	}
	if !cmd.Flags().Changed("disk-reserve") {
		config.Dir.ReserveBytes = -1
	}
}

// addDefaults adds the settings of --test that the user has not set.
func (t *testMode) addDefaults(props map[string]string) {
	for key, value := range testSettings {
		if _, given := props[key]; t.on && !given {
			props[key] = value
		}
	}
}

// checkAddress keeps a broker with faults from serving other machines, whatever the other flags allow.
func (t *testMode) checkAddress(address string, tcp *net.TCPAddr) error {
	if t.on && !tcp.IP.IsLoopback() {
		return app.Hint(app.UsageErrorf("cannot listen on %s: --test allows only loopback addresses", address), "--listen "+testListen)
	}
	return nil
}

// serveTest serves the directory again after each restart, on the same sockets.
func (s *serve) serveTest(ctx context.Context, config server.Config, sockets []net.Listener, watcher *monitor.Monitor) (err error) {
	config.Server.Faults = s.test.faults.Next
	ports := make([]testbroker.Port, len(sockets))
	for i, socket := range sockets {
		ports[i].Socket = socket.(testbroker.Socket) // bind returns TCP listeners
	}
	for {
		lent := make([]net.Listener, len(ports))
		for i := range ports {
			if lent[i], err = ports[i].Lend(); err != nil {
				return err
			}
		}
		if err := s.serve(ctx, config, lent, watcher); err != nil || !s.test.restarting || ctx.Err() != nil {
			return err
		}
	}
}

// announceTest prints the line that tells the test where to connect. It also answers a restart.
func (s *serve) announceTest(path string, sockets []net.Listener) {
	s.test.restarting = false
	var listeners []string
	for _, socket := range sockets {
		listeners = append(listeners, socket.Addr().String())
	}
	line := map[string]any{
		"ok": true, "bootstrap_servers": listeners[0], "listeners": listeners, "metrics": s.metrics, "dir": path, "temporary": s.test.temporary,
	}
	if url := s.console.url(); url != "" {
		line["console"] = url
	}
	if len(s.test.warnings) > 0 {
		line["warnings"] = s.test.warnings
	}
	s.answer(line)
}

// runTestCommand runs a line of the standard input. It returns the reason if the server has to stop.
func (s *serve) runTestCommand(line []byte, dir *seglog.Dir, srv *server.Server) (reason error) {
	if len(bytes.TrimSpace(line)) == 0 {
		return nil
	}
	answer, reason := testcontrol.Broker{Dir: dir, Server: srv, Faults: &s.test.faults}.Run(line)
	s.test.restarting = reason == testcontrol.ErrRestart
	if !s.test.restarting {
		s.answer(answer)
	}
	return reason
}

// answer prints a line for the test. If that fails, the test is gone, and the input ends too.
func (s *serve) answer(line any) {
	json.NewEncoder(s.app.Out).Encode(line)
	s.app.Out.Flush()
}
