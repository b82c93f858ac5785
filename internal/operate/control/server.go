package control

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	release "github.com/seglog/seglog/internal/base/version"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/internal/vfs/socket"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

const (
	// progressEvery is the time between two progress updates.
	progressEvery = 100 * time.Millisecond
	// lastWords is how long a stopping server waits for a caller to take its result.
	lastWords = time.Second
	// acceptPause follows a failed accept, such as one without a free descriptor.
	acceptPause = 100 * time.Millisecond
)

var errStopping = errors.New("the server is stopping")

// Options are the settings of a Server.
type Options struct {
	Logger *slog.Logger
	// MapBytes is the memory for a compaction whose caller names none.
	MapBytes int64
	// ForwardedTo, if not nil, returns the URL of the cluster to which a topic is forwarded, or "".
	ForwardedTo func(topic string) string
	// InProgram refuses what would close a log that the program has obtained.
	InProgram bool
	Health    func() monitor.Health
	// Server lends the server that answers a connection in Kafka's protocol.
	Server func() (_ *server.Server, release func(), _ error)
}

// Server answers on the socket of a log directory.
type Server struct {
	dir          *seglog.Dir
	opts         Options
	socket       net.Listener
	transactions *txn.Coordinator
	stores       sync.Map // by the ID of a storeRequest, the channel that takes its connection

	running context.Context
	stop    context.CancelCauseFunc
	serving sync.WaitGroup
}

// Listen creates the socket in the coordinator's directory, and answers requests until Close. It returns
// errors.ErrUnsupported on a system that cannot restrict who connects to a socket.
func Listen(transactions *txn.Coordinator, opts Options) (*Server, error) {
	dir := transactions.Dir()
	socket.Remove(dir.Path()) // this process holds the directory's lock, so it is that of a killed server
	listener, err := socket.Listen(dir.Path())
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir, opts: opts, socket: listener, transactions: transactions}
	s.running, s.stop = waiting.WithStop(context.Background())
	s.serving.Go(s.accept)
	return s, nil
}

// Close removes the socket, cancels the running requests and waits for them. Call it before you close the
// directory.
func (s *Server) Close() {
	s.stop(errStopping)
	s.socket.Close()
	socket.Remove(s.dir.Path())
	s.serving.Wait()
}

func (s *Server) accept() {
	for s.running.Err() == nil {
		conn, err := s.socket.Accept()
		if err != nil {
			_ = waiting.Sleep(s.running, acceptPause)
			continue
		}
		s.serving.Go(func() {
			if !s.serve(conn) {
				conn.Close()
			}
		})
	}
}

// serve answers a connection, and reports whether it has handed the connection on.
func (s *Server) serve(conn net.Conn) (handedOn bool) {
	defer context.AfterFunc(s.running, func() {
		conn.SetReadDeadline(time.Now())
		conn.SetWriteDeadline(time.Now().Add(lastWords))
	})()
	line, err := readLine(conn)
	if err != nil {
		return false
	}
	words := strings.Fields(line)
	if len(words) < 3 || words[0] != magic || words[1] != version {
		fmt.Fprintf(conn, "%s%s of the protocol; use the logtool that runs the server, which is %s: go install github.com/seglog/seglog/cmd/logtool@v%[3]s\n",
			otherVersion, version, release.Number)
		return false
	}
	switch words[2] {
	case kindWork:
		fmt.Fprintln(conn, accepted)
		s.work(conn)
	case kindKafka:
		srv, done, err := s.opts.Server()
		if err != nil {
			fmt.Fprintf(conn, "%.900s\n", strings.ReplaceAll(err.Error(), "\n", "; "))
			return false
		}
		fmt.Fprintln(conn, accepted)
		go func() { // it ends with that server, which answers the requests that have begun
			defer done()
			srv.Hooks().ServeTrusted(conn)
		}()
		return true
	case kindStore:
		if taker, ok := s.stores.LoadAndDelete(words[len(words)-1]); ok {
			fmt.Fprintln(conn, accepted)
			taker.(chan net.Conn) <- conn
			return true
		}
		fmt.Fprintln(conn, "the request has ended")
	default:
		fmt.Fprintln(conn, "the server does not know this kind of connection")
	}
	return false
}

// call is a request that the server works on. The work never waits for the caller, except for the answers of
// its store. So a suspended caller keeps no partition offline.
type call struct {
	*Server
	progress atomic.Pointer[[2]int64]
	requests chan *storeRequest
}

func (c *call) setProgress(done, total int64) { c.progress.Store(&[2]int64{done, total}) }

func (s *Server) work(conn net.Conn) {
	var r request
	if err := gob.NewDecoder(conn).Decode(&r); err != nil {
		return
	}
	if r.Health != nil { // a probe is not logged
		_ = gob.NewEncoder(conn).Encode(update{Result: &result{Health: s.opts.Health()}}) // the caller has gone
		return
	}
	ctx, cancel := context.WithCancel(s.running)
	defer cancel()
	if s.opts.InProgram {
		ctx = s.dir.Hooks().KeepingGiven(ctx)
	}
	go func() {
		_, _ = io.Copy(io.Discard, conn) // it ends when the caller cancels or dies
		cancel()
	}()
	log := s.opts.Logger.With("command", r.command())
	if r.Topic != "" {
		log = log.With("topic", r.Topic, "partition", r.Partition)
	}
	log.Info("running a command for logtool")
	c, ended := &call{Server: s, requests: make(chan *storeRequest)}, make(chan *result, 1)
	go func() {
		res, err := c.do(ctx, &r)
		if err == nil && r.changesStore() {
			err = c.awaitStore(ctx, &r)
		}
		if err != nil && s.running.Err() != nil {
			err = errStopping
		}
		res.Err = toWire(err)
		if err != nil {
			condition.Notice.Warn(log, "a command for logtool failed", "cause", err)
		}
		ended <- &res
	}()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for out := gob.NewEncoder(conn); ; {
		var u update
		select {
		case <-tick.C:
			u.Progress = c.progress.Swap(nil)
		case u.Store = <-c.requests:
		case u.Result = <-ended:
		}
		if u != (update{}) && out.Encode(u) != nil {
			cancel()
		}
		if u.Result != nil {
			return
		}
	}
}
