package share

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/offsetslog"
)

// model has one entry for each offset, and follows the rules one record at a time.
type model struct {
	*world
	*rand.Rand
	set      Settings
	records  []modelRecord
	logStart int64
	dead     []string // the expected dead letters
	producer int64
	seen     map[string]int
}

type modelRecord struct {
	batch     int64 // its first offset
	hidden    bool  // a marker, or aborted
	finished  bool
	count     int
	member    string
	deadline  time.Time
	delivered bool // the coordinator has passed it, so it counts against the locks
}

func (m *model) start() int64 {
	if i := slices.IndexFunc(m.records, func(r modelRecord) bool { return !r.finished }); i >= 0 {
		return int64(i)
	}
	return int64(len(m.records))
}

// hiddenAhead counts the batches without records to deliver that no fetch has passed yet.
func (m *model) hiddenAhead() (batches int) {
	for i, r := range m.records {
		if r.hidden && !r.finished && r.batch == int64(i) {
			batches++
		}
	}
	return batches
}

func (m *model) produce() {
	n, first := 1+m.IntN(6), int64(len(m.records))
	var producer *seglog.Producer
	aborted := false
	if m.IntN(4) == 0 {
		m.producer++
		producer, aborted = &seglog.Producer{ID: m.producer, Transactional: true}, m.IntN(2) == 0
		aborted = aborted && m.hiddenAhead()+2 < maxReads // the model has no fetch that stops at that limit
	}
	m.addAs(producer, n)
	m.records = append(m.records, slices.Repeat([]modelRecord{{batch: first, hidden: aborted && !m.set.ReadUncommitted}}, n)...)
	if producer != nil {
		_, err := m.log("jobs").EndTransaction(*producer, map[bool]seglog.TransactionResult{false: seglog.Commit, true: seglog.Abort}[aborted], nil)
		require.NoError(m.t, err)
		require.NoError(m.t, m.log("jobs").Sync())
		m.records = append(m.records, modelRecord{batch: first + int64(n), hidden: true})
	}
}

func (m *model) fail(offset int, rejected bool) {
	r := &m.records[offset]
	if r.member, r.finished = "", rejected || r.count >= m.set.DeliveryLimit; r.finished {
		m.seen["given up"]++
		if m.set.DeadLetterTopic != "" {
			m.dead = append(m.dead, fmt.Sprint(offset, " ", r.count, " ", rejected))
		}
	}
}

// acquire returns the offsets and counts that a fetch must get.
func (m *model) acquire(member string, left int, exact bool) (got [][2]int64) {
	for i := range m.logStart {
		if r := &m.records[i]; r.member == "" {
			r.finished = true
		}
	}
	room := m.set.MaxLocks
	for _, r := range m.records[m.start():] {
		if r.delivered && !(r.finished && r.count == 0) {
			room--
		}
	}
	half, open := max(2, (m.set.DeliveryLimit+1)/2), int64(-1)
	for i := m.start(); i < int64(len(m.records)); i++ {
		r := &m.records[i]
		if r.finished || r.member != "" {
			continue
		}
		if (exact || r.batch != open) && (left <= 0 || !r.delivered && room <= 0) {
			break
		}
		if open = r.batch; r.hidden {
			r.finished = true
			continue
		}
		if r.count >= half {
			if len(got) > 0 {
				break
			}
			return m.acquireAlone(member, i, left, exact, half)
		}
		if left--; !r.delivered {
			room--
		}
		got = append(got, m.lock(member, i))
	}
	return got
}

func (m *model) acquireAlone(member string, i int64, left int, exact bool, half int) (got [][2]int64) {
	first, size := m.records[i], 0
	for _, r := range m.records {
		if r.batch == first.batch {
			size++
		}
	}
	most := max(1, size>>(first.count-half+1))
	if first.count >= m.set.DeliveryLimit-1 {
		most = 1
	} else if exact {
		most = min(most, left)
	}
	for ; len(got) < most && i < int64(len(m.records)); i++ {
		if r := m.records[i]; r.finished || r.member != "" || r.count != first.count || r.batch != first.batch {
			break
		}
		got = append(got, m.lock(member, i))
	}
	m.seen["a small portion"]++
	return got
}

func (m *model) lock(member string, i int64) [2]int64 {
	r := &m.records[i]
	r.member, r.count, r.deadline, r.delivered = member, r.count+1, time.Now().Add(m.set.LockDuration), true
	return [2]int64{i, int64(r.count)}
}

func (m *model) fetchAndCompare(member string) {
	r := m.request(member, 1+m.IntN(12))
	r.Exact = m.IntN(2) == 0
	var got [][2]int64
	for _, a := range m.run(r) {
		for offset := a.First; offset <= a.Last; offset++ {
			got = append(got, [2]int64{offset, int64(a.Deliveries)})
		}
	}
	require.Equal(m.t, m.acquire(member, r.MaxRecords, r.Exact), got, "%+v", r)
}

func (m *model) acknowledge(member string) {
	var acks []Ack
	for i, r := range m.records {
		if r.member != member || m.IntN(3) == 0 {
			continue
		}
		kind := []int8{Accept, Accept, Accept, Release, Release, Release, Reject, Renew, Gap}[m.IntN(9)]
		if n := len(acks); n > 0 && acks[n-1].Last+1 == int64(i) {
			acks[n-1].Last, acks[n-1].Types = int64(i), append(acks[n-1].Types, kind)
		} else {
			acks = append(acks, Ack{int64(i), int64(i), []int8{kind}})
		}
	}
	if len(acks) == 0 {
		return
	}
	if last := acks[len(acks)-1].Last; m.IntN(5) == 0 { // one record that the member does not hold spoils all
		for i := last + 1; i < int64(len(m.records)); i++ {
			if r := m.records[i]; r.count > 0 && r.member != member {
				require.ErrorIs(m.t, m.try(member, append(acks, Ack{i, i, []int8{Accept}})...), offsetslog.ErrInvalidRecordState)
				m.seen["a refusal"]++
				return
			}
		}
	}
	require.NoError(m.t, m.try(member, acks...))
	for _, a := range acks {
		for i, kind := range a.Types {
			switch r := &m.records[a.First+int64(i)]; kind {
			case Accept, Gap:
				r.member, r.finished = "", true
			case Renew:
				r.deadline = time.Now().Add(m.set.LockDuration)
			default:
				m.fail(int(a.First)+i, kind == Reject)
			}
		}
	}
}

// restart forgets the locks and their deliveries. Records that were never stored as delivered are new again.
func (m *model) restart() {
	if m.IntN(2) == 0 {
		m.reopen()
	} else {
		for _, log := range m.state.all() { // only acknowledgements wait for the disk, and another test checks that
			require.NoError(m.t, log.Sync())
		}
		m.cutPower(m.IntN(3))
	}
	known := false
	for i := len(m.records) - 1; i >= 0; i-- {
		r := &m.records[i]
		if r.member != "" {
			r.member, r.count = "", r.count-1
		}
		known = known || r.finished || r.count > 0
		r.delivered = known
	}
	m.seen["a restart"]++
}

func (m *model) step() {
	member := string(rune('a' + m.IntN(3)))
	switch n := m.IntN(100); {
	case n < 14:
		m.produce()
	case n < 50:
		m.fetchAndCompare(member)
	case n < 82:
		m.acknowledge(member)
	case n < 92:
		time.Sleep(time.Duration(m.IntN(8)) * m.set.LockDuration / 10) // moves the test's own clock
		for i, r := range m.records {
			if r.member != "" && !time.Now().Before(r.deadline) {
				m.fail(i, false)
				m.seen["an expired lock"]++
			}
		}
	case n < 96:
		m.ReleaseAll("g", member)
		for i, r := range m.records {
			if r.member == member {
				m.fail(i, false)
			}
		}
	case n < 97:
		m.logStart = min(int64(len(m.records)), max(m.logStart, m.start()+m.Int64N(10)))
		require.NoError(m.t, m.log("jobs").DeleteBefore(m.logStart))
		m.fetchAndCompare(member)
	default:
		m.fetchAndCompare(member) // Open applies the log start too
		m.restart()
		for i := range m.logStart {
			m.records[i].finished = true
		}
	}
}

func (m *model) compare() {
	synctest.Wait() // for timers and dead letters
	var lag, inFlight int64
	for i, r := range m.records {
		if !r.finished && int64(i) >= m.logStart {
			lag++
		}
		if r.member != "" {
			inFlight++
		}
	}
	at := m.at()
	require.Equal(m.t, [3]int64{m.start(), lag, inFlight}, [3]int64{at.Start, at.Lag, at.InFlight}, "start, lag and records in flight")
}

func TestRecordStatesFollowTheModel(t *testing.T) {
	effort.Slow(t)
	seen := map[string]int{}
	seeds := effort.Long(30, 1000)
	for i := range seeds {
		seed := int(level.Seed()) + i
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runModel(t, seed, seen) })
		})
	}
	for _, event := range []string{"given up", "a small portion", "a refusal", "a restart", "an expired lock", "a dead letter"} {
		require.Greater(t, seen[event], seeds/2, event)
	}
}

func runModel(t *testing.T, seed int, seen map[string]int) {
	m := &model{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), seen: seen}
	m.set = Settings{Lookback: -1, LockDuration: time.Second, DeliveryLimit: 2 + m.IntN(5), MaxLocks: 5 + m.IntN(40), ReadUncommitted: m.IntN(2) != 0}
	if m.IntN(2) == 0 {
		m.set.DeadLetterTopic = "dlq.jobs"
	}
	m.world = newWorld(t, m.set, on(newDisk()))
	m.create("dlq.jobs", acceptsLetters)
	m.join("a")
	m.fetchAndCompare("a")
	for range 400 {
		m.step()
		m.compare()
	}
	var dead []string
	for _, l := range m.letters() {
		dead = append(dead, fmt.Sprint(l["offset"], " ", l["delivery.count"], " ", l["message"] == "Offset rejected by client."))
	}
	require.ElementsMatch(t, m.dead, dead)
	seen["a dead letter"] += len(dead)
}
