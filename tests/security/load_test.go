package security_test

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// footprint is the resource usage of the process. files is 0 on systems without /proc.
type footprint struct{ heap, stacks, goroutines, files int }

func measure() footprint {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	var files []os.DirEntry
	if runtime.GOOS == "linux" { // under Wine these would be the files of its server
		files, _ = os.ReadDir("/proc/self/fd")
	}
	return footprint{int(m.HeapAlloc), int(m.StackInuse), runtime.NumGoroutine(), len(files)}
}

func (f footprint) within(base, slack footprint) bool {
	return f.heap <= base.heap+slack.heap && f.goroutines <= base.goroutines+slack.goroutines && f.files <= base.files+slack.files
}

// waitForFootprint waits until the server has released the resources of its former clients.
func waitForFootprint(t *testing.T, base, slack footprint) {
	now := measure()
	for pause := 10 * time.Millisecond; !now.within(base, slack); pause, now = 2*pause, measure() {
		require.Less(t, pause, time.Minute, "before %+v, after %+v", base, now)
		time.Sleep(pause) // closed connections are freed in the background
	}
	t.Logf("before %+v, after %+v", base, now)
}

func TestManyConnectionsUseLittleMemoryAndLeakNothing(t *testing.T) {
	idle, busy, rounds := effort.Long(50, 5000), effort.Long(10, 200), effort.Long(3, 50)
	b := start(t, server.Options{Limits: server.Limits{Connections: 10_000, LoginTimeout: time.Hour}})
	b.trustAnonymous()
	open, guarded := b.listen(server.ListenerOptions{}), b.listen(sasl)
	first := dial(t, open)
	defer first.Close()
	requireEqual(t, 0, first.produce(900_000))
	base := measure()

	clients := make([]*client, idle)
	for i := range clients {
		clients[i] = dial(t, open)
		require.True(t, clients[i].served())
	}
	held := measure()
	t.Logf("%d idle connections: %+v", idle, held)
	require.Less(t, (held.heap-base.heap)/idle, 12<<10)

	waits := fetch(1)
	waits.MinBytes, waits.MaxWaitMillis = math.MaxInt32, math.MaxInt32
	for range busy / 10 { // clients that never read, stop halfway, or wait
		for _, sent := range [][]byte{slices.Repeat(frame(fetch(0)), 50), frame(produce(900_000))[:100_000], frame(waits)} {
			clients = append(clients, dial(t, open))
			clients[len(clients)-1].Write(sent)
		}
	}
	var all sync.WaitGroup
	for range busy {
		c := dial(t, guarded).as("admin")
		clients = append(clients, c)
		all.Go(func() {
			for range rounds {
				req := produce(100)
				req.Acks = -1
				offset := ask(c, req).Topics[0].Partitions[0].BaseOffset
				assert.NotEmpty(t, ask(c, fetch(offset)).Topics[0].Partitions[0].RecordBatches)
			}
		})
	}
	all.Wait()
	requireEqual(t, 1+busy*rounds, b.end())
	for i, c := range clients {
		require.True(t, i >= idle || c.served())
		c.Conn.(*net.TCPConn).SetLinger(0) // Close sends a TCP reset
		c.Close()
	}
	clear(clients)
	waitForFootprint(t, base, footprint{heap: 1<<20 + idle<<10, goroutines: 2, files: 2}) // the runtime keeps ended goroutines
}

// mutate damages a request, but keeps its key and version.
func mutate(r *rand.Rand, b []byte) []byte {
	b = slices.Clone(b)
	for range 1 + r.IntN(2) {
		at := 8 + r.IntN(len(b)-8)
		edge := [][]byte{{0}, {1}, {0xff, 0xff, 0xff, 0xff}, {0x7f, 0xff, 0xff, 0xff}, {0xff, 0xff, 0xff, 0xff, 0x07}}[r.IntN(5)]
		switch r.IntN(8) {
		case 0:
			b = b[:at+1]
		case 1:
			b = slices.Insert(b, at, edge...)
		case 2, 3:
			copy(b[at:], edge)
		default:
			b[at] ^= 1 << r.IntN(8)
		}
	}
	return b
}

func (b *broker) seeds(c *client) (requests, logins [][]byte) {
	for _, served := range ask(c, &kmsg.ApiVersionsRequest{}).ApiKeys {
		key := kmsg.Key(served.ApiKey)
		for version := served.MinVersion; version <= served.MaxVersion; version++ {
			for _, n := range append([]need{{with: fields{"SessionTimeoutMillis": 6000, "ProtocolType": "consumer"}}}, needs[key]...) {
				requests = append(requests, frame(b.request(key, version, n.with))[4:])
			}
		}
	}
	for _, message := range []string{"\x00admin\x00wrong", "n,a=admin,n=admin,r=nonce", "c=biws,r=nonce,p=AAAA"} {
		logins = append(logins, frame(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)})[4:], []byte(message))
	}
	return requests, logins
}

// beginLogin leaves a connection at a random step before the end of a login.
func (c *client) beginLogin(r *rand.Rand) *client {
	switch r.IntN(5) {
	case 0:
		c.handshake(access.Plain)
	case 1:
		c.handshake(access.ScramSHA512)
	case 2:
		c.handshake(access.ScramSHA256)
		c.step("n,,n=admin,r=nonce")
	case 3:
		c.must(&kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"})
	}
	return c
}

// getsResponse sends a request and reports whether the server answered. For a produce with acks=0, the
// idle timeout ends the wait.
func (c *client) getsResponse(request []byte) bool {
	c.SetDeadline(time.Now().Add(time.Hour))
	c.Write(sized(request))
	_, err := c.readSized()
	require.True(c.t, err == nil || err == io.EOF || kmsg.Key(request[1]) == kmsg.JoinGroup, "%v after %x", err, request) // JoinGroup sets its own timeout
	return err == nil
}

func TestCorruptRequestsCauseNoPanicLeakOrLogin(t *testing.T) {
	testkit.CapMemory(t)
	synctest.Test(t, func(t *testing.T) {
		opts := server.Options{Sync: seglog.SyncNever, IdleTimeout: 5 * time.Second, NoDeleteTopics: true, Limits: server.Limits{RequestMemory: 4 << 20, Partitions: 4}}
		opts.Groups.MaxGroups, opts.Groups.MaxGroupSize, opts.Transactions.MaxIDs = 10, 5, 10
		b, r := start(t, opts), rand.New(rand.NewPCG(25, 1))
		b.trustAnonymous()
		guarded, open := b.pipes(sasl), b.pipes(server.ListenerOptions{})
		b.createResources(open.dial())
		requests, logins := b.seeds(open.dial())
		pick := func(from [][]byte) []byte { return mutate(r, from[r.IntN(len(from))]) }
		var base footprint
		var before, after runtime.MemStats
		for round := range effort.Long(3, 600) {
			runtime.ReadMemStats(&before)
			b.change(func(p *access.Policy) {
				p.ACLs, p.Quotas, p.Users["alice"] = nil, nil, access.User{Credentials: credentials()}
			})
			for _, user := range []string{"alice", "admin"} {
				for c := guarded.dial().as(user); c.getsResponse(pick(requests)); {
				}
			}
			for range 20 {
				c := guarded.dial().beginLogin(r)
				c.getsResponse(pick([][][]byte{requests, logins}[r.IntN(2)]))
				require.False(t, c.served(), "a corrupt login was accepted")
			}
			for range 200 { // with all rights, and without the cost of a login
				c := open.dial()
				c.getsResponse(pick(requests))
				c.Close()
			}
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<20), "round %d", round)
			if b.logged(); round%20 == 1 {
				advanceClock(time.Hour) // ends the timers of the pipes, which would count as growth
			}
			if round == 1 {
				base = measure()
			}
		}
		advanceClock(time.Hour)
		waitForFootprint(t, base, footprint{heap: 2 << 20, goroutines: 4, files: 16})
	})
}

// simulateHour runs an hour of an application that never reuses a name, and deletes only its topics.
func (b *broker) simulateHour(l *pipes, n int) {
	user := fmt.Sprint("user-", n)
	b.change(func(p *access.Policy) {
		p.Remove(fmt.Sprint("user-", n-1))
		p.Users[user], p.Quotas[user] = access.User{Admin: true, Credentials: credentials()}, access.Quota{Produce: 1e6, Fetch: 1e6}
	})
	l.peer = fmt.Sprintf("127.1.%d.%d", n/256, n%256)
	l.dial()
	c := l.dial().as(user)
	for i := range effort.Long(1, 20) {
		name, req, read := fmt.Sprint(user, "-", i), produce(0), fetch(b.end())
		id := ask(c, &kmsg.InitProducerIDRequest{}).ProducerID
		req.Topics[0].Partitions[0].Records = batch(record.BuilderOptions{Producer: &record.Producer{ID: id}}, make([]byte, 1000))
		requireEqual(b.t, 0, ask(c, req).Topics[0].Partitions[0].ErrorCode)
		read.SessionEpoch = 0
		require.NotEmpty(b.t, ask(c, read).Topics[0].Partitions[0].RecordBatches)
		modern := b.request(kmsg.ConsumerGroupHeartbeat, 1, modernJoin).(*kmsg.ConsumerGroupHeartbeatRequest)
		modern.Group = name + "-848"
		requireEqual(b.t, []int16{0, 0, 0, 0}, []int16{c.commit(name), c.join(name), c.begin(name), ask(c, modern).ErrorCode})
		requireEqual(b.t, 0, c.create(name, 1))
		requireEqual(b.t, 0, ask(c, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{name}}).Topics[0].ErrorCode)
	}
	advanceClock(time.Hour)
	require.NotContains(b.t, b.logged(), "level=ERROR")
}

// All state expires within hours, so the server must use no more resources after a week than after two
// days.
func TestResourceUsageDoesNotGrowOverAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		day := effort.Long(4, 24) // hours
		keep := time.Duration(day) * time.Hour / 4
		opts := server.Options{Sync: seglog.SyncNever}
		opts.Groups.Retention, opts.Transactions.IDExpiration, opts.Transactions.CheckInterval = keep, keep, time.Minute
		b := startOn(t, seglog.DirOptions{
			HighWatermarkCheckpointInterval: 10 * time.Minute, CleanerBackoff: 10 * time.Minute,
			Log: seglog.Options{RetentionTime: keep, SegmentAge: time.Hour / 2, ProducerIDExpiration: keep, DeleteRetention: keep},
		}, opts)
		l := b.pipes(sasl)
		var base footprint
		for n := range 7 * day {
			if b.simulateHour(l, n); (n+1)%day == 0 {
				t.Logf("after %d hours: %+v", n+1, measure())
			}
			if n+1 == 2*day {
				base = measure()
			}
		}
		waitForFootprint(t, base, footprint{heap: effort.Long(256, 512) << 10, files: 24}) // files come and go with each compaction
	})
}
