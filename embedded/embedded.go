// Package embedded opens everything that an application needs with one call: a directory of
// partitions, its consumer groups, its transactions and its jobs for later. One call closes them in the right order.
//
//	node, err := embedded.Open("data")
//	defer node.Close()
//
//	orders, err := node.Dir().EnsurePartition("orders", 0)
//	billing, err := node.NewConsumer("billing")
//	producer, err := node.Transactions().Init(ctx, "teller-1", time.Minute)
//	err = node.Schedule().Put(ctx, schedule.Job{ID: "remind-17", At: tomorrow, Topic: "orders", Value: body})
//
// It uses the presets for applications, such as [seglog.AppDirOptions]. Records and committed offsets are
// kept for ever, and a new group starts at the first record.
//
// Package operate adds health, metrics and logtool's commands. To serve the directory to Kafka clients, pass the Node
// to [github.com/seglog/seglog/server.NewOn].
package embedded

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/txn"
)

// Options are the settings of a Node. Open fills them in, and lets you change them.
type Options struct {
	// Dir starts as seglog.AppDirOptions. If its Logger is left nil, warnings and errors, such as a loss of
	// records, go to slog.Default().
	Dir seglog.DirOptions
	// Groups starts as offsetslog.AppOptions.
	Groups offsetslog.Options
	// Transactions starts as the zero value, which has the defaults of package txn.
	Transactions txn.Options
}

// Node is an open directory with its group and transaction coordinators, and its scheduler. It is safe for
// concurrent use.
type Node struct {
	dir          *seglog.Dir
	groups       *offsetslog.Store
	transactions *txn.Coordinator
	scheduler    *schedule.Scheduler

	mu        sync.Mutex
	closing   bool
	consumers []*consumer.Consumer // from NewConsumer; may include closed ones
}

// Open opens the directory at path, and creates it if needed. Each function in configure may change
// the presets. After an error nothing is left open. Open delivers the jobs that have come due; see [schedule.Open].
func Open(path string, configure ...func(*Options)) (*Node, error) {
	opts := Options{Dir: seglog.AppDirOptions(), Groups: offsetslog.AppOptions()}
	apply(&opts, configure)
	if opts.Dir.Logger == nil {
		opts.Dir.Logger = slog.New(warnings(defaultHandler))
	}
	opts.Dir.FS = vfs.Watched(opts.Dir.FS)
	dir, err := seglog.OpenDir(path, opts.Dir)
	if err != nil {
		return nil, err
	}
	if opts.Groups.Topics == nil { // for a server that may come
		opts.Groups.Topics = catalog.New(dir)
	}
	groups, err := offsetslog.Open(dir, opts.Groups)
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	transactions, err := txn.Open(dir, groups, opts.Transactions)
	if err != nil {
		return nil, errors.Join(err, groups.Close(), dir.Close())
	}
	scheduler, err := schedule.Open(transactions)
	if err != nil {
		return nil, errors.Join(err, transactions.Close(), groups.Close(), dir.Close())
	}
	return &Node{dir: dir, groups: groups, transactions: transactions, scheduler: scheduler}, nil
}

func apply[T any](opts *T, configure []func(*T)) {
	for _, change := range configure {
		if change != nil {
			change(opts)
		}
	}
}

// Dir returns the directory, which has the partitions.
func (n *Node) Dir() *seglog.Dir { return n.dir }

// Groups returns the coordinator of consumer groups, which has their committed offsets.
func (n *Node) Groups() *offsetslog.Store { return n.groups }

// Transactions returns the transaction coordinator.
func (n *Node) Transactions() *txn.Coordinator { return n.transactions }

// Schedule returns the scheduler, which appends records at a later time.
func (n *Node) Schedule() *schedule.Scheduler { return n.scheduler }

// NewConsumer returns a consumer in a group. Its options start as consumer.AppOptions, and each
// function in configure may change them. Node.Close closes the consumer if you have not.
func (n *Node) NewConsumer(group string, configure ...func(*consumer.Options)) (*consumer.Consumer, error) {
	opts := consumer.AppOptions(group, n.groups)
	apply(&opts, configure)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return nil, fmt.Errorf("new consumer: %w", seglog.ErrClosed)
	}
	c, err := consumer.New(n.dir, opts)
	if err != nil {
		return nil, err
	}
	n.consumers = append(slices.DeleteFunc(n.consumers, isClosed), c)
	return c, nil
}

func isClosed(c *consumer.Consumer) bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// Close closes, in this order, the consumers of NewConsumer, which commit what is done; the scheduler; the
// transaction coordinator, which aborts open transactions; the groups; and the directory. It
// continues after an error, and returns all errors. You may call it again.
//
// Stop consumer.Queue.Run and consumer.ExactlyOnce first, since they have consumers of their own.
// Inside a consumer's Records loop or Listener, Close returns consumer.ErrConcurrent and leaves
// that consumer and the directory open.
func (n *Node) Close() error {
	n.mu.Lock()
	n.closing = true
	consumers := n.consumers
	n.mu.Unlock()
	var errs []error
	for _, c := range consumers {
		err := c.Close()
		errs = append(errs, err)
		if err != nil && !isClosed(c) { // called inside its loop, so waiting would deadlock
			return errors.Join(errs...)
		}
		<-c.Done() // another goroutine may still be closing it
	}
	return errors.Join(errors.Join(errs...), n.scheduler.Close(), n.transactions.Close(), n.groups.Close(), n.dir.Close())
}
