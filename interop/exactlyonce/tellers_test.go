package exactlyonce

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// The test binary is also the tellers, so that they can be killed.
func TestMain(m *testing.M) {
	switch os.Getenv("TELLER") {
	case "embedded":
		embeddedTellers(os.Args[1], must(strconv.Atoi(os.Args[2])))
	case "franz":
		franzTeller(os.Args[1], os.Args[2])
	}
	m.Run()
}

func startSelf(t *testing.T, role string, args ...string) *interop.Process {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), "TELLER="+role)
	return interop.StartProcess(t, cmd)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func openCoordinator(path string, fsys vfs.FS) (c *txn.Coordinator, close func() error) {
	dir := must(seglog.OpenDir(path, txn.Configure(seglog.DirOptions{FS: fsys})))
	store := must(offsetslog.Open(dir, offsetslog.Options{InitialRebalanceDelay: -1}))
	c = must(txn.Open(dir, store, txn.Options{}))
	return c, func() error { return errors.Join(c.Close(), store.Close(), dir.Close()) }
}

// embeddedTellers runs three tellers. It fences them, stops them and aborts their
// transactions while they work. After some runs of work it sends itself SIGKILL, because
// a signal from outside would mostly come between two transactions.
func embeddedTellers(path string, runs int) {
	disk := &deadlyFS{FS: vfs.OS}
	c, _ := openCoordinator(path, disk)
	ids, stops, working := []string{"a", "b", "c"}, map[string]func(){}, make(chan string)
	start := func(id string) {
		ctx, stop := context.WithCancel(context.Background())
		stops[id] = stop
		go embeddedTeller(ctx, c, id, working)
	}
	for _, id := range ids {
		start(id)
	}
	go reportProgress(c.Store())
	for n := 1; ; n++ {
		id := <-working
		if n == runs {
			disk.syncsLeft.Store(1 + rand.Int32N(12))
		}
		switch n % 12 {
		case 3, 9:
			spin(2*time.Millisecond, func() bool { return c.Abort(context.Background(), id) == nil })
		case 6:
			start(id)
		case 0:
			stops[id]()
			start(id)
		}
	}
}

// deadlyFS kills the process before a sync, once syncsLeft is set and has run out.
type deadlyFS struct {
	vfs.FS
	syncsLeft atomic.Int32
}

type deadlyFile struct {
	vfs.File
	syncsLeft *atomic.Int32
}

func (d *deadlyFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return deadlyFile{f, &d.syncsLeft}, nil
}

func (f deadlyFile) Sync() error {
	if f.syncsLeft.Add(-1) == 0 {
		must(os.FindProcess(os.Getpid())).Kill()
	}
	return f.File.Sync()
}

// spin does not sleep, because a sleep outlasts a transaction.
func spin(limit time.Duration, done func() bool) {
	for start := time.Now(); time.Since(start) < limit && !done(); {
		runtime.Gosched()
	}
}

func embeddedTeller(ctx context.Context, c *txn.Coordinator, id string, working chan<- string) {
	p := consumer.Processor{ID: id, Group: "bank", Topics: []string{"transfers"}, Consumer: consumer.Options{
		MaxPollRecords: 10, HeartbeatInterval: 5 * time.Millisecond, RetryBackoff: time.Millisecond,
	}}
	err := consumer.ExactlyOnce(ctx, c, p, func(_ context.Context, in []consumer.Record, out *consumer.Output) error {
		for _, r := range in {
			for _, e := range entries(r.Value) {
				out.Append(e.Topic, e.Partition, seglog.Record{Value: e.Value})
			}
		}
		working <- id
		return nil
	})
	switch {
	case errors.Is(err, txn.ErrFenced):
		fmt.Println("fenced")
	case errors.Is(err, context.Canceled):
		fmt.Println("stopped")
	default:
		log.Fatal(err)
	}
}

func reportProgress(store *offsetslog.Store) {
	last := int64(-1)
	for range time.Tick(time.Millisecond) {
		offsets, _ := store.Fetch(context.Background(), offsetslog.FetchRequest{Group: "bank"}) // none while it loads
		var sum int64
		for _, o := range offsets {
			sum += o.Offset
		}
		if sum != last {
			fmt.Println("booked", sum)
		}
		last = sum
	}
}

// franzTeller aborts one transaction in ten. Teller "b" speaks the first protocol.
func franzTeller(addr, id string) {
	opts := clientOptions(addr, kgo.TransactionalID(id), kgo.ConsumerGroup("bank"), kgo.ConsumeTopics("transfers"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(20*time.Millisecond),
		kgo.SessionTimeout(2*time.Second), kgo.HeartbeatInterval(100*time.Millisecond))
	if id == "b" {
		opts = append(opts, kgo.MaxVersions(kversion.V3_5_0()))
	}
	ctx, s := context.Background(), must(kgo.NewGroupTransactSession(opts...))
	if _, _, err := s.Client().ProducerID(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	for {
		var out []*kgo.Record
		for _, r := range s.PollRecords(ctx, 10).Records() {
			out = append(out, entries(r.Value)...)
		}
		if err := s.Begin(); err != nil {
			log.Fatal(err)
		}
		produced := s.ProduceSync(ctx, out...).FirstErr() == nil
		if _, err := s.End(ctx, kgo.TransactionEndTry(produced && rand.N(10) > 0)); err != nil {
			log.Fatal(err)
		}
	}
}
