package exactlyonce

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// A teller reads a transfer, "id from to amount", and writes two entries, "id account
// amount", to the ledger partitions of the two accounts.

var transfers = interop.Size(3_000, 100_000)

func entries(transfer []byte) []*kgo.Record {
	var id, from, to, amount int32
	must(fmt.Sscan(string(transfer), &id, &from, &to, &amount))
	return []*kgo.Record{
		{Topic: "ledger", Partition: from % partitions, Value: fmt.Append(nil, id, from, -amount)},
		{Topic: "ledger", Partition: to % partitions, Value: fmt.Append(nil, id, to, amount)},
	}
}

type bank struct {
	t      *testing.T
	path   string
	orders [partitions][][]byte
	count  int
	// caught counts the transactions that a kill left open.
	caught int
}

func (b *bank) order(n int) (records []*kgo.Record) {
	for range n {
		from, p := rand.N(100), b.count%partitions
		value := fmt.Append(nil, b.count, from, (from+1+rand.N(partitions-1))%100, 1+rand.N(1000))
		b.orders[p], b.count = append(b.orders[p], value), b.count+1
		records = append(records, &kgo.Record{Topic: "transfers", Partition: int32(p), Value: value})
	}
	return records
}

// audit recovers a copy of the directory. The ledger must hold exactly the transfers below
// the group's offsets, and add up to zero. It returns how many these are.
func (b *bank) audit(path string) (booked int) {
	t := b.t
	defer os.RemoveAll(path)
	c, closeAll := openCoordinator(path, nil)
	for _, m := range c.List() {
		if m.State == txn.Ongoing {
			require.NoError(t, c.Abort(t.Context(), m.ID))
		}
	}
	b.caught += int(c.Stats().Committed + c.Stats().Aborted)
	require.Empty(t, must(txn.FindOpen(t.Context(), c.Dir())))
	due := map[string]bool{}
	for _, o := range must(c.Store().Fetch(t.Context(), offsetslog.FetchRequest{Group: "bank"})) {
		booked += int(o.Offset)
		for _, transfer := range b.orders[o.Partition][:o.Offset] {
			for _, e := range entries(transfer) {
				due[string(e.Value)] = true
			}
		}
	}
	require.NoError(t, closeAll())
	report, err := exec.Command(interop.LogtoolPath(t), "verify", path).CombinedOutput()
	require.NoError(t, err, "%s", report)
	total := 0
	for _, entry := range stored(t, path, "ledger", seglog.ReadCommitted) {
		require.True(t, due[entry], "%q is booked twice, or without its offset", entry)
		delete(due, entry)
		total += must(strconv.Atoi(strings.Fields(entry)[2]))
	}
	require.Zero(t, len(due), "lost entries")
	require.Zero(t, total)
	return booked
}

func (b *bank) close() {
	require.Equal(b.t, b.count, b.audit(copyDir(b.t, b.path)))
	aborted := len(stored(b.t, b.path, "ledger", seglog.ReadUncommitted)) - 2*b.count
	require.Positive(b.t, aborted, "no transaction was aborted")
	b.t.Logf("%d transfers, %d aborted entries, %d transactions open at a kill", b.count, aborted, b.caught)
}

func TestBankThroughTheGoAPI(t *testing.T) {
	t.Parallel()
	b := &bank{t: t, path: t.TempDir()}
	rounds, story := interop.Size(10, 50), ""
	for round := 1; round <= rounds; round++ {
		dir := must(seglog.OpenDir(b.path, txn.Configure(seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})))
		for _, r := range b.order(transfers / rounds) {
			must(dir.EnsurePartition("ledger", r.Partition))
			must(must(dir.EnsurePartition(r.Topic, r.Partition)).Append([]seglog.Record{{Value: r.Value}}, nil))
		}
		require.NoError(t, dir.Close())
		runs := transfers/rounds/10 - rand.N(12) // a run books 10 transfers at most
		if round == rounds {
			runs = 0
		}
		tellers, booked := startSelf(t, "embedded", b.path, fmt.Sprint(runs)), 0
		interop.Await(t, "the tellers die or finish", func() bool {
			exited, out := tellers.Exited(), tellers.Output()
			fmt.Sscanf(out[max(0, strings.LastIndex(out, "booked")):], "booked %d\n", &booked)
			return exited || booked == b.count
		})
		tellers.Kill()
		require.Equal(t, -1, tellers.Wait(), "only a signal ends the tellers")
		story += tellers.Output()
		require.GreaterOrEqual(t, b.audit(copyDir(b.t, b.path)), booked)
	}
	b.close()
	require.Positive(t, b.caught)
	require.Contains(t, story, "fenced")
	t.Logf("%d kills, %d fenced, %d stopped", rounds, strings.Count(story, "fenced"), strings.Count(story, "stopped"))
}

func TestBankWithFranzGo(t *testing.T) {
	t.Parallel()
	runServedBank(t, func(addr, id string) *interop.Process { return startSelf(t, "franz", addr, id) })
}

func TestBankWithJava(t *testing.T) {
	t.Parallel()
	runServedBank(t, func(addr, id string) *interop.Process { return interop.StartJava(t, "Teller", addr, id) })
}

type servedBank struct {
	bank
	server  *interop.Server
	client  *kgo.Client
	start   func(addr, id string) *interop.Process
	tellers map[string]*interop.Process
}

func runServedBank(t *testing.T, start func(addr, id string) *interop.Process) {
	server, client := startServer(t, "transfers", "ledger")
	b := &servedBank{bank{t: t, path: server.LogDir}, server, client, start, map[string]*interop.Process{}}
	b.hire("a")
	b.hire("b")
	faults := []func(id string){b.killServer, b.killTeller, b.killServer, b.fence, b.killServer}
	rounds := len(faults) * interop.Size(1, 4)
	for round := range rounds {
		before := b.count
		b.feed(transfers / rounds)
		b.awaitBooked(before + 1)
		faults[round%len(faults)]([]string{"a", "b"}[round/2%2])
	}
	b.awaitBooked(b.count)
	server.Kill()
	b.close()
}

func (b *servedBank) hire(id string) {
	b.tellers[id] = b.start(b.server.Addr, id)
	awaitOutput(b.tellers[id], "ready")
}

func (b *servedBank) feed(n int) {
	require.NoError(b.t, b.client.ProduceSync(b.t.Context(), b.order(n)...).FirstErr())
}

// awaitBooked restarts a teller that gives up, as a client may when it loses its server.
func (b *servedBank) awaitBooked(n int) {
	interop.Await(b.t, "transfers are booked", func() bool {
		for id, teller := range b.tellers {
			if teller.Exited() {
				b.t.Logf("teller %s gave up: %s", id, teller.Output())
				b.hire(id)
			}
		}
		return committed(b.t, b.client, "bank", "transfers") >= n
	})
}

func (b *servedBank) killServer(string) {
	shown := committed(b.t, b.client, "bank", "transfers")
	b.server.Kill()
	left := copyDir(b.t, b.path)
	b.server.Start()
	require.GreaterOrEqual(b.t, b.audit(left), shown)
}

func (b *servedBank) killTeller(id string) {
	b.tellers[id].Kill()
	b.hire(id)
}

// fence starts a second teller with the same id. The first must give up at its next transfer.
func (b *servedBank) fence(id string) {
	first := b.tellers[id]
	b.hire(id)
	interop.Await(b.t, "the fenced teller ends", func() bool {
		b.feed(partitions)
		return first.Exited()
	})
}
