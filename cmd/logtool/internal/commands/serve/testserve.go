package serve

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/testcontrol"
	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/server"
)

// This file stops and starts the broker of --test, as its commands say.

// serveTest serves the directory again after each restart, on the same addresses.
func (s *serve) serveTest(ctx context.Context, config server.Config, sockets []net.Listener, watcher *monitor.Monitor) (err error) {
	t := &s.test
	config.Server.Faults = t.faults.Next
	for _, socket := range sockets {
		t.ports = append(t.ports, testbroker.NewPort(socket, listenTCP))
	}
	defer t.closePorts()
	for {
		lent := make([]net.Listener, len(t.ports))
		for i, port := range t.ports {
			if lent[i], err = port.Lend(); err != nil {
				return err
			}
		}
		t.stoppedBy = nil
		if err := s.serve(ctx, config, lent, watcher); err != nil || ctx.Err() != nil {
			return err
		}
		if t.stoppedBy == testcontrol.ErrKill {
			err = testbroker.MarkCrashed(config.Dir.FS, config.Path)
		}
		if err == nil && t.goesDown() {
			err = s.stayDown(ctx)
		}
		if err != nil || t.stoppedBy != testcontrol.ErrRestart {
			return err
		}
	}
}

func (t *testMode) goesDown() bool {
	return t.stoppedBy == testcontrol.ErrShutdown || t.stoppedBy == testcontrol.ErrKill
}

// stayDown refuses connections, and runs commands until one starts the broker or ends the process.
func (s *serve) stayDown(ctx context.Context) error {
	t := &s.test
	for {
		switch {
		case t.goesDown():
			t.closePorts()
			s.answer(testcontrol.Answer{OK: true})
		case t.stoppedBy == testcontrol.ErrRestart:
			err := t.openPorts()
			if err == nil {
				return nil
			}
			s.answer(testcontrol.Answer{Error: err.Error()})
		case t.stoppedBy != nil:
			return nil
		}
		select {
		case line, open := <-t.commands:
			if err := s.runTestCommand(line, open, nil, nil); err != nil {
				return err
			}
		case <-ctx.Done():
			t.stoppedBy = ctx.Err()
		}
	}
}

// openPorts opens all ports or none.
func (t *testMode) openPorts() error {
	for _, port := range t.ports {
		if err := port.Open(); err != nil {
			t.closePorts()
			return err
		}
	}
	return nil
}

func (t *testMode) closePorts() {
	for _, port := range t.ports {
		port.Close()
	}
}

// runTestCommand runs what was received from the standard input, and sets stoppedBy. A command that stops or
// starts the broker is answered when that is done. dir and srv are nil while the broker is down.
func (s *serve) runTestCommand(line app.InputLine, open bool, dir *seglog.Dir, srv *server.Server) error {
	t := &s.test
	t.stoppedBy = nil
	switch {
	case line.Err != nil:
		return fmt.Errorf("cannot read a command: %w", line.Err)
	case !open:
		t.stoppedBy = errStdinEnded
	case len(bytes.TrimSpace(line.Text)) > 0:
		var answer testcontrol.Answer
		answer, t.stoppedBy = testcontrol.Broker{Dir: dir, Server: srv, Faults: &t.faults}.Run(line.Text)
		if t.stoppedBy == nil || t.stoppedBy == testcontrol.ErrStop {
			s.answer(answer)
		}
	}
	if t.stoppedBy == testcontrol.ErrKill && srv != nil {
		testbroker.Disconnect(srv, t.ports...)
	}
	return nil
}

// announceTest prints the line that tells the test where to connect. It also answers a restart.
func (s *serve) announceTest(path string, listeners []server.Listener) {
	state := resumeState{Temporary: s.test.temporary}
	state.Dir, _ = filepath.Abs(path) // --resume refuses an empty one
	for _, port := range s.test.ports {
		state.Listeners = append(state.Listeners, port.Addr())
	}
	token, _ := json.Marshal(state)
	line := map[string]any{
		"ok": true, "bootstrap_servers": state.Listeners[0], "security_protocol": listeners[0].Protocol(), "listeners": state.Listeners,
		"metrics": s.metrics, "dir": path, "temporary": s.test.temporary, "resume": base64.RawURLEncoding.EncodeToString(token),
	}
	if url := s.console.url(); url != "" {
		line["console"] = url
	}
	if len(s.test.warnings) > 0 {
		line["warnings"] = s.test.warnings
	}
	s.answer(line)
}

// answer prints a line for the test. If that fails, the test is gone, and the input ends too.
func (s *serve) answer(line any) {
	json.NewEncoder(s.app.Out).Encode(line)
	s.app.Out.Flush()
}

// resumeState is the content of the token of --resume: what a broker has chosen at its start.
type resumeState struct {
	Listeners []string
	Dir       string
	Temporary bool
}

// applyResume gives the broker the addresses and the directory of the one that printed the token of --resume.
func (t *testMode) applyResume(config *server.Config) error {
	if t.resume == "" {
		return nil
	}
	var state resumeState
	text, err := base64.RawURLEncoding.DecodeString(t.resume)
	if err == nil {
		err = json.Unmarshal(text, &state)
	}
	removesOther := state.Temporary && !strings.HasPrefix(filepath.Base(state.Dir), temporaryPrefix)
	if err != nil || removesOther || len(state.Listeners) != len(config.Listeners) {
		return app.UsageErrorf("--resume needs the token that a broker with the same settings has printed")
	}
	if _, err := os.Stat(state.Dir); err != nil {
		return fmt.Errorf("the broker cannot start again, because its data is gone: %w", err)
	}
	config.Path, t.temporary = state.Dir, state.Temporary
	for i, address := range state.Listeners {
		config.Listeners[i].Address = address
	}
	return nil
}
