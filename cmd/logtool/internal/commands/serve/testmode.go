package serve

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/server"
)

// testListen is the default of --listen under --test.
const testListen = "127.0.0.1:0"

// testSettings are the defaults of --test that have a key. Package servertest has the same.
var testSettings = map[string]string{
	"group.min.session.timeout.ms":         "1",
	"log.retention.hours":                  "-1", // tests often have old timestamps; minutes and milliseconds override this
	"seglog.accept.any.replication.factor": "true",
}

var errStdinEnded = errors.New("the standard input has ended")

// testMode has the flags for a server that another program starts, and the state that outlasts a restart.
type testMode struct {
	on, stopWithStdin, newSession bool
	port                          uint16
	resume                        string

	warnings  []string // about keys of --set that have no effect
	faults    testbroker.Faults
	commands  <-chan app.InputLine // nil without --test
	temporary bool                 // the server removes its directory in the end
	ports     []*testbroker.Port
	stoppedBy error // the command that ends the present run
}

func (t *testMode) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&t.on, "test", false, "be a test's broker, with faults by command on stdin")
	cmd.Flags().BoolVar(&t.stopWithStdin, "stop-with-stdin", false, "stop when stdin ends, as it does with a parent process")
	cmd.Flags().BoolVar(&t.newSession, "new-session", false, "leave the parent's process group, and so avoid its signals")
	cmd.Flags().Uint16Var(&t.port, "port", 0, "with --test, move the first listener to this `PORT`, and keep its security")
	cmd.Flags().StringVar(&t.resume, "resume", "", "with --test, take the ports and data of the killed broker that printed `TOKEN`")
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
		return app.UsageErrorf("cannot listen on %s: --test allows only loopback addresses, so use the host 127.0.0.1, also in the setting listeners", address)
	}
	return nil
}

// checkACLs refuses a test broker without a users file if it would allow more than its settings or its clients have asked for.
func (t *testMode) checkACLs(props map[string]string, hasAuthorizer bool) error {
	const needsAuthorizer = "%s has no effect without an authorizer, so every user could do everything: " +
		"set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer, or remove it"
	const allowEveryone = "allow.everyone.if.no.acl.found"
	switch {
	case !t.on:
	case hasAuthorizer && t.resume != "":
		return app.UsageErrorf("the broker cannot start again, because its ACLs were in the memory of the killed process: "+
			"use the broker's own method kill, or set %s", usersKey)
	case hasAuthorizer:
	case strings.TrimSpace(props["super.users"]) != "":
		return app.UsageErrorf(needsAuthorizer, "super.users")
	case strings.EqualFold(strings.TrimSpace(props[allowEveryone]), "false"):
		return app.UsageErrorf(needsAuthorizer, allowEveryone)
	}
	return nil
}

// checkFlags refuses the flags that need --test.
func (t *testMode) checkFlags() error {
	if !t.on && (t.port != 0 || t.resume != "") {
		return app.Hint(app.UsageErrorf("--port and --resume need --test"), "--listen HOST:PORT")
	}
	return nil
}

// applyPort makes the listener with the port of --port the first. If there is none, the first gets that port.
func (t *testMode) applyPort(listeners []server.Listener) {
	if t.port == 0 {
		return
	}
	suffix := ":" + strconv.Itoa(int(t.port))
	if i := slices.IndexFunc(listeners, func(l server.Listener) bool { return strings.HasSuffix(l.Address, suffix) }); i > 0 {
		listeners[0], listeners[i] = listeners[i], listeners[0]
	}
	listeners[0].Address, listeners[0].Advertise = "127.0.0.1"+suffix, ""
}
