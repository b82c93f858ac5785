package serve_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
)

// This file has the checker's cluster and its rounds. copy_checker_copy_test.go has what each copy does in a round.

var (
	checkerSeed   = flag.Uint64("copy.seed", 1+level.Seed(), "the seed of the checker")
	checkerFaults = flag.Int("copy.faults", interop.Size(2, 8), "how many times the checker stops or kills a broker")
	otherLogtool  = flag.String("copy.logtool", "", "another build of logtool, to check or to compare")
)

func chosenLogtool(t *testing.T) string { return cmp.Or(*otherLogtool, interop.LogtoolPath(t)) }

const stateTopic = "_seglog_copy"

// checker is a cluster of three brokers, to which many copies write at the same time. Broker 1 is the controller.
type checker struct {
	cluster
	random  *rand.Rand
	brokers map[int32]*interop.Broker
	copies  []*checkedCopy
}

// Whenever a copy ends with status 0, a read_committed consumer must get each record once, and no transaction may
// hang. A copy must also get there once the faults are over.
//
// The seed decides the faults and the requests at which they happen, but not the timing of the processes.
func TestCopiesThroughFaultsOfThreeBrokers(t *testing.T) {
	seed := *checkerSeed
	t.Logf("-copy.seed %d", seed)
	c := startChecker(t, seed)
	for n := range *checkerFaults {
		f, plans := c.drawFault(), c.drawPlans()
		f.kill = f.kill || n == 1 // the short form has both kinds
		if n == 0 {               // the fault that makes Kafka lose markers, with each kind of copy
			f, plans = fault{broker: c.bystander()}, plansAtCommit()
		}
		c.runFault(n, f, plans)
	}
	c.runQuotas()
}

func startChecker(t *testing.T, seed uint64) *checker {
	c := &checker{random: rand.New(rand.NewPCG(seed, 0)), brokers: map[int32]*interop.Broker{}}
	for n := range plansAtCommit() {
		c.copies = append(c.copies, newCheckedCopy(t, fmt.Sprintf("c%02d", n)))
	}
	config := map[string]string{
		"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2",
		"broker.session.timeout.ms": "6000", "broker.heartbeat.interval.ms": "500", "replica.fetch.backoff.ms": "100",
	}
	for id := int32(1); id <= 3; id++ {
		link := interop.StartLongLink(t)
		link.Filter(func(request []byte) bool {
			return !slices.ContainsFunc(c.copies, func(k *checkedCopy) bool { return !k.pass(request) })
		})
		config["node.id"] = strconv.Itoa(int(id))
		c.brokers[id] = interop.StartKafka(t, interop.BrokerOptions{Config: maps.Clone(config), Join: c.brokers[1], Link: link})
	}
	c.cluster = at(t, c.brokers[1].Addr)
	interop.Await(t, "the cluster has three brokers", func() bool {
		brokers, _ := c.admin.ListBrokers(limited(t))
		return len(brokers) == 3
	})
	topics := []kmsg.CreateTopicsRequestTopic{placed(stateTopic, []int32{1, 2, 3})}
	topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: kmsg.StringPtr("compact")}}
	for n, k := range c.copies {
		first := int32(n % 3)
		topics = append(topics, placed(k.topics[0], []int32{1}, []int32{2}, []int32{3}), placed(k.topics[1], []int32{first + 1, (first+1)%3 + 1, (first+2)%3 + 1}))
	}
	for _, created := range ask[*kmsg.CreateTopicsResponse](c.cluster, &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: topics}).Topics {
		require.Zero(t, created.ErrorCode, created.Topic)
	}
	c.bystander() // creates the transaction log
	c.awaitHealth()
	return c
}

// placed returns a topic whose partitions have the given replicas.
func placed(name string, replicas ...[]int32) kmsg.CreateTopicsRequestTopic {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for n, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(n), Replicas: ids})
	}
	return topic
}

// bystander returns a broker that is neither the controller nor the transaction coordinator.
func (c *checker) bystander() int32 {
	var found kadm.FindCoordinatorResponse
	interop.Await(c.t, "there is a coordinator", func() bool {
		found = c.admin.FindTxnCoordinators(limited(c.t), "any")["any"]
		return found.Err == nil
	})
	if found.NodeID == 2 {
		return 3
	}
	return 2
}

// awaitMetadata waits until each of the brokers shows only partitions that are as wanted.
func (c *checker) awaitMetadata(what string, brokers []int32, wanted func(kmsg.MetadataResponseTopicPartition) bool) {
	for _, id := range brokers {
		interop.Await(c.t, what, func() bool {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(limited(c.t), c.client.Broker(int(id)))
			return err == nil && len(resp.Topics) > 2*len(c.copies) && !slices.ContainsFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
				return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return !wanted(p) })
			})
		})
	}
}

func (c *checker) awaitHealth() {
	c.awaitMetadata("all replicas are in sync", []int32{1, 2, 3}, func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader >= 0 && len(p.ISR) == len(p.Replicas)
	})
}

// setQuota sets a quota for all runs of logtool, or removes it if the value is 0.
func (c *checker) setQuota(key string, value float64) {
	entity := kadm.ClientQuotaEntity{{Type: "client-id", Name: kmsg.StringPtr("logtool")}}
	results, err := c.admin.AlterClientQuotas(limited(c.t), []kadm.AlterClientQuotaEntry{{Entity: entity, Ops: []kadm.AlterClientQuotaOp{{Key: key, Value: value, Remove: value == 0}}}})
	require.NoError(c.t, err)
	require.NoError(c.t, results[0].Err)
	for id := range c.brokers {
		interop.Await(c.t, "each broker has the quota", func() bool {
			resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(limited(c.t), c.client.Broker(int(id)))
			has := 0.0
			for i := 0; err == nil && i < len(resp.Entries); i++ {
				for _, v := range resp.Entries[i].Values {
					if v.Key == key {
						has = v.Value
					}
				}
			}
			return err == nil && has == value
		})
	}
}

// fault is what happens to the cluster in a round.
type fault struct {
	broker int32
	kill   bool
	// withState gives the broker the only replica of the state topic.
	withState bool
	// quota is in bytes a second for each broker, or 0.
	quota float64
}

func (c *checker) drawFault() fault {
	return fault{broker: 1 + c.random.Int32N(3), kill: c.random.IntN(2) == 0, withState: c.random.IntN(3) == 0, quota: float64(c.random.IntN(2) * (32 << 10))}
}

// outage tells the copies of a round how far its fault is.
type outage struct {
	ready    sync.WaitGroup // the copies have reached their requests
	down, up chan struct{}
}

// runFault holds back one request of each copy, takes a broker down, lets the requests go on, and starts the broker.
func (c *checker) runFault(round int, f fault, plans []plan) {
	c.t.Logf("round %d: %+v", round, f)
	replicas := []int32{1, 2, 3}
	if f.withState {
		replicas = []int32{f.broker}
	}
	moved, err := c.admin.AlterPartitionAssignments(limited(c.t), kadm.AlterPartitionAssignmentsReq{stateTopic: {0: replicas}})
	require.NoError(c.t, cmp.Or(err, moved[stateTopic][0].Err))
	interop.Await(c.t, "the state topic has moved", func() bool {
		topics, _ := c.admin.ListTopics(limited(c.t), stateTopic)
		return slices.Equal(topics[stateTopic].Partitions[0].Replicas, replicas)
	})
	c.awaitHealth()
	c.setQuota("producer_byte_rate", f.quota)

	o := &outage{down: make(chan struct{}), up: make(chan struct{})}
	down, up := sync.OnceFunc(func() { close(o.down) }), sync.OnceFunc(func() { close(o.up) })
	var running sync.WaitGroup
	defer running.Wait()
	defer up()
	defer down()
	for n, k := range c.copies {
		if k.failed {
			continue
		}
		o.ready.Add(1)
		ready := sync.OnceFunc(o.ready.Done)
		running.Go(func() {
			defer ready()
			k.failed = !c.t.Run(fmt.Sprintf("%d/%s/%v", round, k.name, plans[n]), func(t *testing.T) { k.run(t, c.addresses(), plans[n], ready, o) })
		})
	}
	o.ready.Wait()
	if f.kill {
		c.brokers[f.broker].Kill()
	} else {
		c.brokers[f.broker].Stop()
	}
	if f.broker != 1 { // nothing changes without the controller
		c.awaitMetadata("the broker leads no partition", []int32{1, 5 - f.broker}, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader != f.broker })
	}
	down()
	c.brokers[f.broker].Start()
	c.awaitHealth()
	up()
	running.Wait()
	if !c.t.Failed() {
		require.Empty(c.t, c.openTransactions(kadm.TopicsSet{stateTopic: {0: {}}}, -1), "all copies have ended with status 0")
	}
}

func (c *checker) addresses() []string {
	return []string{c.brokers[1].Addr, c.brokers[2].Addr, c.brokers[3].Addr}
}

// runQuotas copies under quotas whose pauses are longer than the timeout. The first run must succeed. The long form
// has the default timeout.
func (c *checker) runQuotas() {
	timeout := fmt.Sprintf("--timeout=%ds", interop.Size(6, 30))
	c.setQuota("producer_byte_rate", float64(interop.Size(128<<10, 256<<10)))
	c.setQuota("controller_mutation_rate", float64(interop.Size(100, 83))/100)
	var running sync.WaitGroup
	defer running.Wait()
	for name, fill := range map[string]func(*testing.T, *checkedCopy){
		"bytes": func(t *testing.T, k *checkedCopy) { k.append(t, k.topics[0], 0, interop.Size(3, 32)<<10, 1000) },
		"partitions": func(t *testing.T, k *checkedCopy) {
			for i, partitions := range []int{interop.Size(20, 50), interop.Size(1, 50)} {
				for n := range int32(partitions) {
					k.append(t, k.topics[i], n, 1, 10)
				}
			}
		},
	} {
		running.Go(func() {
			c.t.Run("a quota of "+name, func(t *testing.T) {
				k := newCheckedCopy(t, name)
				fill(t, k)
				copying := k.start(t, c.addresses(), timeout)
				require.Zero(t, copying.Wait(), "the copy has failed")
				k.check(at(t, c.addr))
				require.Contains(t, copying.Output(), "the copy is throttled")
				require.NotRegexp(t, "gave up|no answer", copying.Output())
			})
		})
	}
}
