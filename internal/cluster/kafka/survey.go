package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file deals with a cluster of which some brokers are down.

// surveyedRetries is how long a call is repeated after a Survey.
const surveyedRetries = 200 * time.Millisecond

// survey is what a Client knows about its brokers.
type survey struct {
	seed    string // the address that has answered first
	brokers []kmsg.MetadataResponseBroker
	down    map[int32]error // nil before the first Survey
}

func (s *survey) surveyed() bool { return s.down != nil }

// givesUpOn reports whether calls do not wait for a leader.
func (s *survey) givesUpOn(leader int32) bool {
	return s.surveyed() && (leader < 0 || s.down[leader] != nil)
}

func listBrokers(ctx context.Context, broker *kgo.Broker) ([]kmsg.MetadataResponseBroker, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	return resp.Brokers, nil
}

// Survey asks all brokers at once, and returns an error for each that does not answer within Options.Patience.
// Later calls do not wait for those brokers, nor for a leader or a coordinator. err says that no broker answers.
func (c *Client) Survey(ctx context.Context) (down []error, err error) {
	if len(c.kgo.SeedBrokers()) > 1 { // franz-go would also wait for the others
		if err := c.kgo.UpdateSeedBrokers(c.seed); err != nil {
			return nil, err
		}
	}
	const seedID = -1
	addresses := map[int32]string{seedID: c.seed}
	for _, b := range c.brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	c.lost, c.down = nil, map[int32]error{}
	c.dialer.refuse(nil)
	limited, cancel := c.throttle.withTimeout(ctx, c.patience)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	silent := maps.Clone(addresses)
	for id, address := range addresses {
		broker := c.kgo.SeedBrokers()[0]
		if id != seedID {
			broker = c.kgo.Broker(int(id))
		}
		asking.Go(func() {
			brokers, err := listBrokers(limited, broker)
			if errors.Is(c.tokens.explain(err), errTokenRefused) { // the next login gets a new token
				brokers, err = listBrokers(limited, broker)
			}
			mu.Lock()
			defer mu.Unlock()
			if limited.Err() != nil {
				err = fmt.Errorf("no answer within %v, which --timeout sets", c.patience)
			}
			if err != nil {
				c.down[id] = again{fmt.Errorf("broker %d at %s is down: %v", id, address, err)}
				return
			}
			c.brokers = brokers
			delete(silent, id)
		})
	}
	go func() {
		asking.Wait()
		cancel()
	}()
	<-limited.Done()
	mu.Lock()
	c.dialer.refuse(slices.Collect(maps.Values(silent))) // this also ends the first request of a connection, which has no context
	mu.Unlock()
	asking.Wait()
	c.dialer.lastFailure() // it is not the failure of the next call
	for _, id := range slices.Sorted(maps.Keys(c.down)) {
		if id != seedID {
			down = append(down, c.down[id])
		}
	}
	if len(c.down) == len(addresses) {
		return nil, unreachable{errors.Join(fmt.Errorf("%s does not answer", c.URL), errors.Join(down...))}
	}
	return down, ctx.Err()
}

// askCoordinators sends a request to all brokers, each of which answers for the partitions of `topic` that it leads.
// If some partitions are not covered, it returns the other responses with an error that says that `what` may be missing.
// An empty topic turns that check off.
func askCoordinators[Resp kmsg.Response](ctx context.Context, c *Client, topic, what string, build func() kmsg.Request, code func(Resp) int16) (all []Resp, err error) {
	var partial error
	began := c.throttle.Now()
	err = c.retry(ctx, func(ctx context.Context) error {
		cluster, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.kgo)
		if err != nil {
			return err
		}
		calls, failed := map[int32][]*call{}, map[int32]error{}
		for _, b := range cluster.Brokers {
			calls[b.NodeID] = []*call{{req: build()}}
		}
		limited, cancel := c.throttle.withTimeout(ctx, c.timeout/2)
		defer cancel()
		c.send(limited, calls)
		all, partial = nil, nil
		var refusal error
		for id, ofBroker := range calls {
			call := ofBroker[0]
			if call.err == nil {
				call.err = refused(code(call.resp.(Resp)), nil)
			}
			switch err := explainVersion(call.req, call.err); {
			case err == nil:
				all = append(all, call.resp.(Resp))
			case IsRefusal(err) || IsUnsupported(err) || errors.Is(err, errTokenRefused):
				refusal = err
			case c.down[id] != nil:
				failed[id] = err
			default:
				failed[id] = fmt.Errorf("broker %d does not answer: %w", id, err)
			}
		}
		if refusal != nil {
			return refusal
		}
		if cause := uncovered(cluster, topic, failed); cause != nil && topic != "" {
			partial = again{fmt.Errorf("some %s may be missing: %v", what, cause)}
		}
		if c.surveyed() || c.throttle.Since(began) > min(leaderPatience, c.timeout/2) {
			return nil
		}
		return partial
	})
	if err == nil {
		err = partial
	}
	return all, err
}

// uncovered returns why the brokers that have answered may not lead all partitions of an internal topic, or nil.
func uncovered(cluster *kmsg.MetadataResponse, topic string, failed map[int32]error) error {
	i := slices.IndexFunc(cluster.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic != nil && *t.Topic == topic })
	if i >= 0 {
		for _, p := range cluster.Topics[i].Partitions {
			if p.Leader < 0 {
				return fmt.Errorf("%s-%d has no leader", topic, p.Partition)
			} else if failed[p.Leader] != nil {
				return failed[p.Leader]
			}
		}
		return nil
	}
	// The user may not see the topic. The metadata omits a broker that has been down for some seconds.
	if len(failed) > 0 {
		return failed[slices.Min(slices.Collect(maps.Keys(failed)))]
	}
	for _, t := range cluster.Topics {
		for _, p := range t.Partitions {
			listed := func(b kmsg.MetadataResponseBroker) bool { return slices.Contains(p.Replicas, b.NodeID) }
			if p.Leader < 0 && len(p.Replicas) > 0 && !slices.ContainsFunc(cluster.Brokers, listed) {
				return fmt.Errorf("broker %d is down", p.Replicas[0])
			}
		}
	}
	return nil
}
