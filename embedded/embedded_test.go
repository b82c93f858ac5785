package embedded_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func on(disk *logtest.Disk) func(*embedded.Options) {
	return func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Log.SegmentIndexBytes, o.Dir.Log.AheadBytes = disk.FS(), 4096, -1
	}
}

func open(t *testing.T, disk *logtest.Disk, configure ...func(*embedded.Options)) *embedded.Node {
	t.Helper()
	node, err := embedded.Open("data", append(configure, on(disk))...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, node.Close()) })
	return node
}

func order(t *testing.T, node *embedded.Node, value string) {
	t.Helper()
	orders, err := node.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	_, err = orders.Append([]seglog.Record{{Value: []byte(value)}}, nil)
	require.NoError(t, err)
}

func billing(t *testing.T, node *embedded.Node) *consumer.Consumer {
	t.Helper()
	c, err := node.NewConsumer("billing")
	require.NoError(t, err)
	require.NoError(t, c.Subscribe("orders"))
	return c
}

func poll(t *testing.T, c *consumer.Consumer) (values []string) {
	t.Helper()
	polled, err := c.Poll(t.Context())
	require.NoError(t, err)
	for _, r := range polled[0].Records {
		values = append(values, string(r.Value))
	}
	return values
}

func TestOpenStartsFromThePresets(t *testing.T) {
	node := open(t, logtest.NewDisk(logtest.DiskOptions{}), nil, func(o *embedded.Options) {
		require.Equal(t, embedded.Options{Dir: seglog.AppDirOptions(), Groups: offsetslog.AppOptions()}, *o)
		o.Dir.Log.MaxMessageBytes, o.Groups.Partitions, o.Transactions.MaxIDs = 5000, 3, 7
	})
	require.Equal(t, time.Duration(-1), node.Dir().TopicOptions("orders").RetentionTime)
	require.Equal(t, 5000, node.Dir().TopicOptions("orders").MaxMessageBytes)
	require.EqualValues(t, 3, node.Groups().Partitions())
	require.Equal(t, 7, node.Transactions().Options().MaxIDs)
	for _, topic := range []string{offsetslog.Topic, txn.Topic} {
		require.Equal(t, seglog.CleanupCompact, node.Dir().TopicOptions(topic).CleanupPolicy)
	}

	_, err := node.NewConsumer("billing", func(o *consumer.Options) { o.MaxInFlight = -1 })
	require.ErrorContains(t, err, "MaxInFlight")
}

func TestCloseCommitsConsumersAndAbortsTransactions(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	node := open(t, disk)
	order(t, node, "tea")
	c := billing(t, node)
	require.Equal(t, []string{"tea"}, poll(t, c))
	order(t, node, "cake")
	require.Equal(t, []string{"cake"}, poll(t, c)) // this confirms the tea
	producer, err := node.Transactions().Init(t.Context(), "teller", time.Minute)
	require.NoError(t, err)
	tx, err := producer.Begin(t.Context())
	require.NoError(t, err)
	_, err = tx.Append(t.Context(), "orders", 0, seglog.Record{Value: []byte("unfinished")})
	require.NoError(t, err)

	var closing sync.WaitGroup
	for range 3 {
		closing.Go(func() { assert.NoError(t, node.Close()) })
	}
	closing.Wait()
	_, err = node.NewConsumer("late")
	require.ErrorIs(t, err, seglog.ErrClosed)

	// A plain Dir aborts nothing, so it shows what Close has done.
	dir, err := seglog.OpenDir("data", seglog.DirOptions{FS: disk.FS(), ReadOnly: true})
	require.NoError(t, err)
	hanging, err := txn.FindOpen(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, hanging)
	require.NoError(t, dir.Close())

	node = open(t, disk)
	order(t, node, "coffee")
	require.Equal(t, []string{"cake", "coffee"}, poll(t, billing(t, node)))
}

func TestCloseInsideAConsumersLoopIsRefused(t *testing.T) {
	node := open(t, logtest.NewDisk(logtest.DiskOptions{}))
	order(t, node, "tea")
	c := billing(t, node)
	closed := make(chan error)
	for _, err := range c.Records(context.Background()) {
		require.NoError(t, err)
		require.ErrorIs(t, node.Close(), consumer.ErrConcurrent)

		// The same holds while another goroutine waits to close the consumer.
		go func() { closed <- node.Close() }()
		require.Eventually(t, func() bool { return c.Subscribe("orders") != nil }, time.Minute, time.Millisecond)
		require.ErrorIs(t, node.Close(), consumer.ErrConcurrent)
		order(t, node, "the directory is still open")
		break
	}
	require.NoError(t, <-closed)
}

// A directory that stayed open would keep its lock, and refuse the next Open.
func TestAFailedOpenReleasesTheDirectory(t *testing.T) {
	for name, mistake := range map[string]func(*embedded.Options){
		"directory":    func(o *embedded.Options) { o.Dir.Log.SegmentBytes = -5 },
		"groups":       func(o *embedded.Options) { o.Groups.Partitions = -1 },
		"transactions": func(o *embedded.Options) { o.Transactions.Partitions = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			_, err := embedded.Open("data", on(disk), mistake)
			require.ErrorIs(t, err, seglog.ErrOption)
			order(t, open(t, disk), "tea")
			_, err = embedded.Open("data", on(disk))
			require.ErrorIs(t, err, seglog.ErrLocked)
		})
	}
	t.Run("each write", func(t *testing.T) {
		for nth := 1; ; nth++ {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			disk.Fail(logtest.Calls{Kind: logtest.Write, Nth: nth}, syscall.EIO)
			node, err := embedded.Open("data", on(disk))
			if err == nil {
				_ = node.Close() // the fault may hit Close instead
				require.Greater(t, nth, 1)
				return
			}
			require.ErrorIs(t, err, syscall.EIO)
			order(t, open(t, disk), "tea")
		}
	})
}

func TestAMisspeltTopicIsLoggedOnce(t *testing.T) {
	var logged strings.Builder
	node := open(t, logtest.NewDisk(logtest.DiskOptions{}))
	order(t, node, "tea")
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
	c := billing(t, node)
	for range 2 { // each subscription joins the group again
		require.NoError(t, c.Subscribe("orders", "odrers"))
		order(t, node, "tea")
		_, err := c.Poll(t.Context())
		require.NoError(t, err)
	}
	require.Regexp(t, `^[^\n]*does not exist[^\n]* topic=odrers group=billing\n$`, logged.String())
}

func TestAStoredPolicyCompactsATopic(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	node := open(t, disk)
	err := node.Dir().UpdateTopicSettings("customers", map[string]string{"cleanup.policy": "compact"})
	require.NoError(t, err)
	customers, err := node.Dir().EnsurePartition("customers", 0)
	require.NoError(t, err)
	_, err = customers.Append([]seglog.Record{{Key: []byte("ann"), Value: []byte("old")}, {Key: []byte("ann"), Value: []byte("new")}}, nil)
	require.NoError(t, err)
	require.NoError(t, node.Close())

	node = open(t, disk)
	customers, err = node.Dir().Partition("customers", 0)
	require.NoError(t, err)
	_, err = customers.Roll()
	require.NoError(t, err)
	require.NoError(t, node.Dir().Clean(t.Context()))
	var values []string
	for rec, err := range customers.Records(t.Context(), seglog.FromStart, nil) {
		require.NoError(t, err)
		values = append(values, string(rec.Value))
	}
	require.Equal(t, []string{"new"}, values)
}
