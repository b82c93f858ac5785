// Package server serves a seglog.Dir over Kafka's protocol, as a cluster of one broker.
//
//	srv, err := server.New(dir, server.Options{})
//	...
//	go srv.Serve(listener)
//	...
//	srv.Shutdown(ctx)
//	dir.Close()
//
// The program can go on using the Dir while it is served. [NewOn] serves an embedded.Node. Package servertest starts a
// broker for a test. docs/server/running.md says what differs from Kafka.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/internal/broker/certs"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/dynamic"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/txn"
)

// ErrServerClosed is what Serve returns after Shutdown.
var ErrServerClosed = errors.New("server closed")

// Server is a Kafka broker over a Dir. Its methods may be called from any goroutine.
type Server struct {
	dir       *seglog.Dir
	node      Node // nil unless it owns `groups` and `transactions`
	observer  atomic.Pointer[Observer]
	opts      Options
	log       *slog.Logger
	clusterID string
	nodeID    int32
	requests  map[kmsg.Key]*request

	tuning  sync.Mutex              // held while the broker's settings change
	tuned   atomic.Pointer[Options] // opts with those settings
	dynamic *dynamic.Store

	topics       *catalog.Catalog
	groups       *offsetslog.Store
	transactions *txn.Coordinator
	shares       *share.Coordinator
	memberIDs    memberIDs
	retries      retries
	referrals    referrals
	usage        *usage
	lines        logLines
	throttled    throttled
	sessionIDs   atomic.Int32
	oneCopy      sync.Once      // for noteOneCopy
	store        *waiting.Limit // nil unless the Dir has Remote.Sync
	hasStandby   bool           // acks=1 then waits as acks=all does, or a takeover would lose acknowledged records

	shareSessions shareSessions
	inherited     map[string]map[string]string // the settings of groups in a Kafka broker's metadata

	running context.Context // ends with Shutdown
	stop    context.CancelFunc
	leave   func()         // lets the Dir have another server
	serving sync.WaitGroup // listeners and connections

	mu           sync.Mutex
	conns        map[*conn]struct{}
	certificates map[*certs.Loader]struct{} // of the listeners with TLSFiles
}

// New prepares a server and loads the consumer groups. It opens the Dir's
// offsetslog.Store, txn.Coordinator and share.Coordinator: use Groups, Transactions and
// Shares instead of opening others. Close the Dir after Shutdown.
func New(dir *seglog.Dir, opts Options) (*Server, error) {
	if dir == nil {
		return nil, &seglog.OptionError{Field: "dir", Value: "nil", Want: "the result of seglog.OpenDir"}
	}
	return newServer(dir, nil, opts)
}

func newServer(dir *seglog.Dir, node Node, opts Options) (*Server, error) {
	nodeGiven := opts.NodeID != 0
	opts, err := opts.withDefaults()
	opts.Logger = dir.Hooks().ReportingLogger(opts.Logger)
	s := &Server{dir: dir, node: node, opts: opts, log: opts.Logger, requests: requests(), conns: map[*conn]struct{}{}, certificates: map[*certs.Loader]struct{}{}}
	if opts.Observer != nil {
		s.observer.Store(&opts.Observer)
	}
	s.shareSessions.all = map[shareMember]*shareSession{}
	if err == nil {
		err = s.open(nodeGiven)
	}
	if err != nil {
		return nil, fmt.Errorf("serve %s: %w", dir.Path(), err)
	}
	s.usage = newUsage(opts.Limits)
	s.running, s.stop = context.WithCancel(context.Background())
	if s.durableReads() {
		s.serving.Go(func() { dir.KeepSynced(s.running) })
	}
	if opts.Security.Users != nil {
		s.serving.Go(s.followUsers)
	}
	return s, nil
}

// served has a key for each Dir with a server.
var served sync.Map

func (s *Server) open(nodeGiven bool) (err error) {
	if s.dir.TopicOptions(txn.Topic).ReadOnly {
		return seglog.ErrReadOnly
	}
	if err := s.openRemote(); err != nil {
		return err
	}
	if _, taken := served.LoadOrStore(weak.Make(s.dir), nil); taken {
		return fmt.Errorf("%w: the Dir has a server already", seglog.ErrLocked)
	}
	s.leave = sync.OnceFunc(func() { served.Delete(weak.Make(s.dir)) })
	defer func() {
		if err != nil {
			s.leave()
		}
	}()
	if s.node != nil {
		s.topics, _ = s.opts.Groups.Topics.(*catalog.Catalog)
	}
	if s.topics == nil {
		s.topics = catalog.New(s.dir)
	}
	if err := s.topics.Prepare(); err != nil {
		return err
	}
	s.topics.TopicLimit, s.topics.PartitionLimit = s.opts.Limits.Topics, s.opts.Limits.Partitions
	if err := s.takeIdentity(nodeGiven); err != nil {
		return err
	}
	if !s.opts.IgnoreEarlierUsers {
		if err := s.topics.KeepUsers(s.opts.Security.Users != nil); err != nil {
			return err
		}
	}
	if err := s.openSettings(); err != nil {
		return err
	}
	retention := s.opts.Groups.Retention
	if s.node != nil {
		s.groups, s.transactions = s.node.Groups(), s.node.Transactions()
		s.groups.Hooks().SetGroupTimes(s.groupTimes)
	} else if retention, err = s.openGroups(); err != nil {
		return err
	}
	if err = s.loadGroups(retention); err == nil && s.node == nil {
		err = s.openTransactions()
	}
	if err == nil {
		err = s.openShares()
	}
	if err != nil {
		return errors.Join(err, s.closeCoordinators())
	}
	s.topics.All() // takes in the internal topics
	s.warnOfHoles()
	return nil
}

// compact stores Kafka's settings for a coordinator's topic, so that every later open
// keeps it. A program can set the topic in DirOptions.Topics instead.
func (s *Server) compact(topic string) error {
	compacted := s.dir.TopicOptions(topic).CleanupPolicy == seglog.CleanupCompact
	if compacted && s.dir.TopicSettings(topic)["cleanup.policy"] != "" {
		return nil
	}
	err := s.dir.StoreTopicSettings(topic, map[string]string{"cleanup.policy": "compact", "segment.bytes": "104857600", "compression.type": "producer"})
	if compacted && errors.Is(err, seglog.ErrOption) {
		return nil
	}
	return err
}

func (s *Server) openGroups() (retention time.Duration, err error) {
	if err := s.compact(offsetslog.Topic); err != nil {
		return 0, err
	}
	opts := s.opts.Groups
	// offsetslog.Open would find the same value, but the tools that read seglog.server need it too.
	opts.Retention, err = s.dir.Hooks().RememberedLimit(topicfile.OffsetsRetention, opts.Retention, 7*24*time.Hour)
	if err != nil {
		return 0, err
	}
	opts.TopicID, opts.Topics, opts.GroupTimes = catalog.NewID(), s.topics, s.groupTimes
	opts.Logger = cmp.Or(opts.Logger, slog.New(limitedHandler{s.log.Handler(), &s.lines.groups}))
	if t := s.topics.Named(offsetslog.Topic); t != nil {
		opts.TopicID = t.ID
		if t.Partitions == s.topics.OffsetsPartitions() {
			opts.Partitions = t.Partitions
		}
	}
	s.groups, err = offsetslog.Open(s.dir, opts)
	return opts.Retention, err
}

func (s *Server) loadGroups(retention time.Duration) error {
	// Some clients give up on COORDINATOR_LOAD_IN_PROGRESS, so nothing is loaded later.
	if err := s.groups.Load(context.Background()); err != nil {
		unloaded := condition.Condition{
			Cause: condition.Logged, Subject: offsetslog.Topic, Level: slog.LevelError,
			Lasts: func() bool { return s.groups.Stats().Loaded < int(s.groups.Partitions()) },
		}
		unloaded.Raise(s.log, "some consumer groups are unavailable", "cause", err)
	}
	var defaults serverfile.Defaults
	if s.opts.given != nil { // a program without Kafka's settings may set each topic's retention in its code
		defaults = s.topics.DefaultsOf(retention)
	}
	return s.topics.Start(s.groups.Partitions(), defaults)
}

// Groups returns the store of consumer groups. Consumers in this process can share groups
// with clients through it. Shutdown closes it.
func (s *Server) Groups() *offsetslog.Store { return s.groups }

// CloseConnections cuts off all clients. They can connect again.
func (s *Server) CloseConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.abort()
	}
}

// Shutdown closes the listeners, answers the requests that have begun, and closes the
// connections. Waiting fetches and joins return at once, and requests that wait for a remote
// store get a retriable error within a few seconds. If ctx ends first, Shutdown cuts the
// connections and returns ctx's error. Either way the server is done with the Dir.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.stop()
	for c := range s.conns {
		c.interrupt()
	}
	s.mu.Unlock()
	defer s.endStoreWaits()()
	inTime := context.AfterFunc(ctx, s.CloseConnections)
	s.serving.Wait()
	var err error
	if !inTime() {
		err = waiting.Err(ctx)
	}
	s.referrals.close()
	defer s.leave()
	return errors.Join(err, s.closeCoordinators())
}

// closeCoordinators closes those that the server has opened.
func (s *Server) closeCoordinators() (err error) {
	if s.shares != nil {
		err = s.shares.Close()
	}
	if s.node != nil {
		return err
	}
	if s.transactions != nil {
		err = errors.Join(err, s.transactions.Close())
	}
	return errors.Join(err, s.groups.Close())
}

// begin makes Shutdown wait for a connection or, if c is nil, a listener. It returns false
// after Shutdown.
func (s *Server) begin(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running.Err() != nil {
		return false
	}
	if c != nil {
		s.conns[c] = struct{}{}
	}
	s.serving.Add(1)
	return true
}

func (s *Server) end(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.serving.Done()
}
