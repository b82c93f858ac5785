package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file sends requests to the leaders of partitions. On a long link the time of a call is its number of
// round trips. So all leaders are asked at once, and a leader gets its next request before it has answered.

// answers holds the partitions of one request by topic and number, until a response has answered them.
type answers map[string]map[int32]*Partition

// take returns a partition that a response names. It returns nil if the request did not name it.
func (a answers) take(topic string, n int32) *Partition {
	p := a[topic][n]
	delete(a[topic], n)
	return p
}

func (a answers) add(p *Partition) {
	if a[p.Topic] == nil {
		a[p.Topic] = map[int32]*Partition{}
	}
	a[p.Topic][p.Number] = p
}

const (
	// leaderPatience is how long a request for many partitions waits for those without a leader, once the
	// others are answered.
	leaderPatience = 5 * time.Second
	// usualRequestBytes is the size at which the partitions of one step are divided into several requests.
	usualRequestBytes = 4 << 20
)

// series is a sequence of steps. The leader of each partition must carry them out in their order. If a step
// fails in a partition, that step and all later ones are repeated there.
type series struct {
	// urgent applies leaderPatience even if all partitions lack a leader.
	urgent bool
	// steps returns the number of steps of a partition, which is at least 1.
	steps func(*Partition) int
	// size, if not nil, returns the bytes that a partition adds to the request of a step.
	size  func(step int, p *Partition) int
	build func(step int, asked answers) kmsg.Request
	// read calls done for each partition in the response.
	read func(step int, resp kmsg.Response, asked answers, done func(*Partition, error))
}

// askLeaders is askInOrder for a single step.
func (c *Client) askLeaders(ctx context.Context, parts []*Partition, build func(answers) kmsg.Request,
	read func(kmsg.Response, answers, func(*Partition, error)),
) (map[*Partition]error, error) {
	return c.askInOrder(ctx, parts, series{
		steps: func(*Partition) int { return 1 },
		build: func(_ int, asked answers) kmsg.Request { return build(asked) },
		read:  func(_ int, resp kmsg.Response, asked answers, done func(*Partition, error)) { read(resp, asked, done) },
	})
}

// askInOrder sends the requests of a series to the leaders of the partitions, and follows changes of
// leadership. It returns the errors of single partitions, and an error if no partition was answered.
func (c *Client) askInOrder(ctx context.Context, parts []*Partition, s series) (map[*Partition]error, error) {
	run := s.begin()
	pending, began := parts, c.throttle.Now()
	if len(parts) == 0 {
		return run.failed, nil
	}
	err := c.retry(ctx, func(ctx context.Context) error {
		relocated := len(run.failed) > 0
		if relocated {
			if err := c.relocate(ctx, pending, run.failed); err != nil {
				return err
			}
		}
		run.attempt(ctx, c, pending)
		pending = slices.DeleteFunc(slices.Clone(pending), func(p *Partition) bool {
			err := run.failed[p]
			return err == nil || !repeatable(err) || relocated && p.leaderless && p.Leader < 0 || c.givesUpOn(p.Leader)
		})
		noLeaders := !slices.ContainsFunc(pending, func(p *Partition) bool { return p.Leader >= 0 })
		if len(pending) == 0 || (run.finished > 0 || s.urgent && noLeaders) && c.throttle.Since(began) > leaderPatience {
			for _, p := range pending {
				if !isAnswer(run.failed[p]) { // its broker is away, and the metadata does not know that yet
					run.failed[p] = again{run.failed[p]}
				}
			}
			pending = nil
			return nil
		}
		return run.failed[pending[0]]
	})
	for _, p := range parts {
		p.leaderless = p.Leader < 0
	}
	if err != nil && (run.finished == 0 || ctx.Err() != nil) {
		return nil, err
	}
	for _, p := range pending {
		c.lost = nil // other leaders answer, so the cluster is reachable
		if !IsLeaderless(run.failed[p]) {
			run.failed[p] = again{errors.New(err.Error())}
		}
	}
	return run.failed, nil
}

// askOnce is like askInOrder, but repeats nothing.
func (c *Client) askOnce(ctx context.Context, parts []*Partition, s series) map[*Partition]error {
	run := s.begin()
	run.attempt(ctx, c, parts)
	return run.failed
}

// repeatable reports whether a partition's error leaves it to Client.retry whether to try again.
func repeatable(err error) bool {
	return passing(err) || isTimeout(err) || errors.Is(err, context.Canceled)
}

// seriesRun is the state of one askInOrder or askOnce.
type seriesRun struct {
	series
	next     map[*Partition]int   // the first step that has not succeeded
	failed   map[*Partition]error // has no entry once all steps have succeeded
	finished int
}

func (s series) begin() *seriesRun {
	return &seriesRun{series: s, next: map[*Partition]int{}, failed: map[*Partition]error{}}
}

// attempt sends the remaining steps of the partitions once.
func (r *seriesRun) attempt(ctx context.Context, c *Client, parts []*Partition) {
	calls := r.plan(parts)
	c.send(ctx, calls)
	for _, ofLeader := range calls {
		r.readResponses(ofLeader)
	}
}

// call is one request to a leader, and its outcome.
type call struct {
	step, size int
	asked      answers
	req        kmsg.Request
	resp       kmsg.Response
	err        error
}

// plan returns the requests for the remaining steps of the partitions, by leader and in their order.
func (r *seriesRun) plan(parts []*Partition) map[int32][]*call {
	parts = slices.DeleteFunc(slices.Clone(parts), func(p *Partition) bool {
		if errors.As(r.failed[p], new(*MissingError)) {
			return true
		}
		r.failed[p] = ErrLeaderless
		return p.Leader < 0
	})
	calls := map[int32][]*call{}
	for step := 0; len(parts) > 0; step++ {
		open := map[int32]*call{}
		for _, p := range parts {
			if step < r.next[p] {
				continue
			}
			size := 0
			if r.size != nil {
				size = r.size(step, p)
			}
			if open[p.Leader] == nil || open[p.Leader].size+size > usualRequestBytes {
				open[p.Leader] = &call{step: step, asked: answers{}}
				calls[p.Leader] = append(calls[p.Leader], open[p.Leader])
			}
			open[p.Leader].size += size
			open[p.Leader].asked.add(p)
		}
		parts = slices.DeleteFunc(parts, func(p *Partition) bool { return step+1 >= r.steps(p) })
	}
	for _, ofLeader := range calls {
		for _, c := range ofLeader {
			c.req = r.build(c.step, c.asked)
		}
	}
	return calls
}

// readResponses applies the outcomes of one leader's calls. It ignores those that follow a partition's failed step.
func (r *seriesRun) readResponses(calls []*call) {
	for _, c := range calls {
		done := func(p *Partition, err error) {
			switch {
			case r.next[p] != c.step:
			case errors.Is(err, kerr.UnknownTopicOrPartition): // the topic may be new; the metadata decides
				r.failed[p] = again{err}
			case err != nil:
				r.failed[p] = err
			case c.step+1 < r.steps(p):
				r.next[p]++
			default:
				r.finished++
				delete(r.failed, p)
			}
		}
		if c.err == nil {
			r.read(c.step, c.resp, c.asked, done)
			c.err = errors.New("the broker's response omits the partition")
		}
		for _, unanswered := range c.asked {
			for _, p := range unanswered {
				done(p, explainVersion(c.req, c.err))
			}
		}
	}
}

// send sends each leader its calls, and waits for all outcomes.
func (c *Client) send(ctx context.Context, calls map[int32][]*call) {
	var running sync.WaitGroup
	for leader, ofLeader := range calls {
		broker := c.kgo.Broker(int(leader))
		running.Go(func() {
			unsent := c.down[leader]
			for _, call := range ofLeader {
				if unsent != nil { // do not dial a broker that is away once for each call
					call.err = unsent
					continue
				}
				encoded, ended := make(chan struct{}), make(chan struct{})
				running.Go(func() {
					defer close(ended)
					call.resp, call.err = broker.Request(ctx, &watchedRequest{call.req, sync.OnceFunc(func() { close(encoded) })})
					call.err = c.tokens.explain(call.err)
				})
				select {
				case <-encoded:
				case <-ended:
					unsent = call.err
				}
			}
		})
	}
	running.Wait()
}

// watchedRequest reports when franz-go encodes it. franz-go encodes and writes a broker's requests one at a
// time, so a request that is made after that report follows this one on the connection.
type watchedRequest struct {
	kmsg.Request
	encoded func()
}

func (r *watchedRequest) AppendTo(dst []byte) []byte {
	defer r.encoded()
	return r.Request.AppendTo(dst)
}

// FindLeaders updates the leaders of partitions.
func (c *Client) FindLeaders(ctx context.Context, parts []*Partition) error {
	return c.retry(ctx, func(ctx context.Context) error { return c.relocate(ctx, parts, map[*Partition]error{}) })
}

// CheckTopics sets the Err of the partitions whose topics were deleted, even if they were created again.
func (c *Client) CheckTopics(ctx context.Context, parts []*Partition) error {
	failed := map[*Partition]error{}
	err := c.retry(ctx, func(ctx context.Context) error { return c.relocate(ctx, parts, failed) })
	for p, cause := range failed {
		p.Err = cause
	}
	return err
}

// again marks an error after which a request is repeated.
type again struct{ error }

func (e again) Unwrap() []error { return []error{e.error, errAgain} }

// relocate updates the leaders of partitions. One that is gone gets a *MissingError in failed.
func (c *Client) relocate(ctx context.Context, parts []*Partition, failed map[*Partition]error) error {
	ids := map[string][16]byte{}
	for _, p := range parts {
		ids[p.Topic] = p.topicID
	}
	topics, err := c.lookUp(ctx, slices.Collect(maps.Keys(ids)), func(t *kmsg.MetadataResponseTopic) bool {
		return isKnown(t) && (t.ErrorCode != 0 || t.TopicID == ids[*t.Topic])
	})
	if err != nil {
		return err
	}
	for _, p := range parts {
		switch t := topics[p.Topic]; {
		case t == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code || t.ErrorCode == 0 && t.TopicID != p.topicID:
			failed[p] = fmt.Errorf("the topic was deleted: %w", &MissingError{p.Topic, -1})
		case 0 <= p.Number && int(p.Number) < len(t.Partitions):
			p.Leader = t.Partitions[p.Number].Leader
		}
	}
	return nil
}

// askLeader is askLeaders for one partition. read returns the error in the response.
func askLeader[Resp kmsg.Response](ctx context.Context, p *Partition, req kmsg.Request, read func(Resp) error) error {
	failed, err := p.Client.askLeaders(ctx, []*Partition{p}, func(answers) kmsg.Request { return req },
		func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
			done(asked.take(p.Topic, p.Number), read(resp.(Resp)))
		})
	return cmp.Or(err, failed[p])
}
