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

// Topic is a topic as the cluster's metadata describes it.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions []*Partition // in order
}

// Topics returns all topics that the user may see, sorted by name.
func (c *Client) Topics(ctx context.Context) ([]Topic, error) {
	resp, err := ask(ctx, c, kmsg.NewPtrMetadataRequest(), func(*kmsg.MetadataResponse) error { return nil })
	if err != nil {
		return nil, err
	}
	var topics []Topic
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.Topic != nil && len(t.Partitions) > 0 {
			topics = append(topics, c.topicOf(t))
		}
	}
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics, nil
}

// Topic returns one topic, or a *MissingError. It never creates the topic.
func (c *Client) Topic(ctx context.Context, name string) (t Topic, err error) {
	err = c.retry(ctx, func(ctx context.Context) error {
		found, err := c.lookUp(ctx, []string{name}, isKnown)
		if err != nil {
			return err
		}
		if found[name] == nil {
			return errors.New("the broker's response omits the topic")
		}
		t = c.topicOf(found[name])
		return topicError(name, found[name].ErrorCode, nil)
	})
	if err != nil {
		return Topic{}, err
	}
	return t, nil
}

// Existing returns those of the named topics that the metadata shows, by name. missing has those that the
// cluster calls unknown. A topic with another error is in neither result.
func (c *Client) Existing(ctx context.Context, names []string) (topics map[string]Topic, missing []string, err error) {
	var found map[string]*kmsg.MetadataResponseTopic
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		found, err = c.lookUp(ctx, names, isKnown)
		return err
	})
	topics = map[string]Topic{}
	for _, name := range names {
		if t := found[name]; t != nil && t.ErrorCode == 0 {
			topics[name] = c.topicOf(t)
		} else if t != nil && !isKnown(t) {
			missing = append(missing, name)
		}
	}
	return topics, missing, err
}

func isKnown(t *kmsg.MetadataResponseTopic) bool {
	return t.ErrorCode != kerr.UnknownTopicOrPartition.Code
}

// secondOpinion is how long lookUp waits for the other brokers.
const secondOpinion = 2 * time.Second

// lookUp returns the metadata of topics, by name. Each broker learns of a change at its own time. So if the
// function `current` rejects what the first broker says of a topic, lookUp asks the others, and prefers an
// answer that the function accepts.
func (c *Client) lookUp(ctx context.Context, names []string, current func(*kmsg.MetadataResponseTopic) bool) (map[string]*kmsg.MetadataResponseTopic, error) {
	first, err := metadataRequest(names...).RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, err
	}
	found := map[string]*kmsg.MetadataResponseTopic{}
	var mu sync.Mutex
	add := func(resp *kmsg.MetadataResponse) {
		mu.Lock()
		defer mu.Unlock()
		for i, t := range resp.Topics {
			if t.Topic != nil && (found[*t.Topic] == nil || current(&t)) {
				slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
				found[*t.Topic] = &resp.Topics[i]
			}
		}
	}
	add(first)
	doubted := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return found[name] == nil || current(found[name]) })
	if len(doubted) == 0 || len(first.Brokers) < 2 {
		return found, nil
	}
	limited, cancel := c.throttle.withTimeout(ctx, secondOpinion)
	defer cancel()
	var asking sync.WaitGroup
	for _, b := range first.Brokers {
		asking.Go(func() {
			if resp, err := metadataRequest(doubted...).RequestWith(limited, c.kgo.Broker(int(b.NodeID))); err == nil {
				add(resp)
			}
		})
	}
	asking.Wait()
	c.dialer.lastFailure() // a broker that is away is not the failure of the caller's request
	return found, ctx.Err()
}

func metadataRequest(topics ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

func topicError(topic string, code int16, message *string) error {
	switch code {
	case 0:
		return nil
	case kerr.UnknownTopicOrPartition.Code:
		return &MissingError{topic, -1}
	}
	return fmt.Errorf("topic %.249q: %w", topic, refused(code, message))
}

func (c *Client) topicOf(in *kmsg.MetadataResponseTopic) Topic {
	t := Topic{Name: *in.Topic, ID: in.TopicID}
	for _, p := range in.Partitions {
		t.Partitions = append(t.Partitions, &Partition{
			Client: c, Topic: t.Name, Number: p.Partition, Leader: p.Leader, Replicas: p.Replicas, InSync: p.ISR, topicID: t.ID,
		})
	}
	slices.SortFunc(t.Partitions, func(a, b *Partition) int { return cmp.Compare(a.Number, b.Number) })
	return t
}

// Setting is a topic's setting.
type Setting struct {
	Name, Value string
	Own         bool // it is set for this topic, and not inherited from the broker
}

// Settings returns the settings of topics, each list sorted by name. If the broker refuses some topics,
// it returns the settings of the others with the first error.
func (c *Client) Settings(ctx context.Context, topics ...string) (map[string][]Setting, error) {
	all := map[string][]Setting{}
	var refusal error
	for some := range slices.Chunk(topics, 500) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		}
		resp, err := ask(ctx, c, req, func(resp *kmsg.DescribeConfigsResponse) error {
			for _, r := range resp.Resources {
				if r.ErrorCode != kerr.UnknownTopicOrPartition.Code {
					continue
				}
				if _, err := c.Topic(ctx, r.ResourceName); err == nil { // this broker does not know a new topic yet
					return again{refused(r.ErrorCode, r.ErrorMessage)}
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			if r.ErrorCode != 0 {
				refusal = cmp.Or(refusal, topicError(r.ResourceName, r.ErrorCode, r.ErrorMessage))
				continue
			}
			settings := []Setting{}
			for _, s := range r.Configs {
				if s.Value != nil {
					settings = append(settings, Setting{s.Name, *s.Value, s.Source == kmsg.ConfigSourceDynamicTopicConfig})
				}
			}
			slices.SortFunc(settings, func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) })
			all[r.ResourceName] = settings
		}
	}
	return all, refusal
}

// BrokerSettings returns the settings of one broker.
func (c *Client) BrokerSettings(ctx context.Context, node int32) (map[string]string, error) {
	in := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(node)}
	values := map[string]string{}
	_, err := ask(ctx, c, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{in}}, func(resp *kmsg.DescribeConfigsResponse) error {
		return only(resp.Resources, func(r *kmsg.DescribeConfigsResponseResource) error {
			for _, s := range r.Configs {
				if s.Value != nil {
					values[s.Name] = *s.Value
				}
			}
			return refused(r.ErrorCode, r.ErrorMessage)
		})
	})
	return values, err
}

func (c *Client) timeoutMillis() int32 { return int32(c.timeout.Milliseconds()) }

// CreateTopic creates a topic, and waits until the metadata has it. -1 for partitions or replicas selects
// the broker's default.
func (c *Client) CreateTopic(ctx context.Context, name string, partitions int32, replicas int16, settings map[string]string) (Topic, error) {
	if err := c.createTopic(ctx, name, partitions, replicas, settings, false); err != nil {
		return Topic{}, err
	}
	return c.AwaitTopic(ctx, name), nil
}

// AwaitTopic returns a topic that was just created. The result has no partitions if no broker shows it in time.
func (c *Client) AwaitTopic(ctx context.Context, name string) Topic {
	t := Topic{Name: name}
	c.await(ctx, func(ctx context.Context) bool {
		found, err := c.Topic(ctx, name)
		if err == nil {
			t = found
		}
		return err == nil || IsDenied(err)
	})
	return t
}

// CheckTopic is a dry run of CreateTopic with the broker's default number of replicas.
func (c *Client) CheckTopic(ctx context.Context, name string, partitions int32, settings map[string]string) error {
	return c.createTopic(ctx, name, partitions, -1, settings, true)
}

// NewTopic is a topic to create, with the broker's default number of replicas.
type NewTopic struct {
	Name       string
	Partitions int32
	Settings   map[string]string
}

func (t NewTopic) request(replicas int16) kmsg.CreateTopicsRequestTopic {
	in := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: replicas}
	for _, key := range slices.Sorted(maps.Keys(t.Settings)) {
		in.Configs = append(in.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: kmsg.StringPtr(t.Settings[key])})
	}
	return in
}

// CreateTopics creates topics with one request, and returns those that the metadata then shows. It leaves out a
// topic that the cluster refuses. CreateTopic tells why.
func (c *Client) CreateTopics(ctx context.Context, topics []NewTopic) (created map[string]Topic, err error) {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: c.timeoutMillis()}
	for _, t := range topics {
		req.Topics = append(req.Topics, t.request(-1))
	}
	resp, err := ask(ctx, c, req, func(*kmsg.CreateTopicsResponse) error { return nil })
	if err != nil {
		return nil, err
	}
	var names []string
	for _, t := range resp.Topics {
		if t.ErrorCode == 0 {
			names = append(names, t.Topic)
		}
	}
	if len(names) > 0 {
		c.await(ctx, func(ctx context.Context) bool {
			var missing []string
			created, missing, err = c.Existing(ctx, names)
			return err != nil || len(missing) == 0
		})
	}
	return created, nil
}

func (c *Client) createTopic(ctx context.Context, name string, partitions int32, replicas int16, settings map[string]string, dryRun bool) error {
	in := NewTopic{name, partitions, settings}.request(replicas)
	req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{in}, TimeoutMillis: c.timeoutMillis(), ValidateOnly: dryRun}
	_, err := ask(ctx, c, req, func(resp *kmsg.CreateTopicsResponse) error {
		return only(resp.Topics, func(t *kmsg.CreateTopicsResponseTopic) error { return topicError(name, t.ErrorCode, t.ErrorMessage) })
	})
	return err
}

// await waits a few seconds until a change is visible. Kafka's brokers learn of a change after its
// controller has confirmed it, and the user's next command must see it. The change is made in any case.
func (c *Client) await(ctx context.Context, visible func(context.Context) bool) {
	ctx, cancel := c.throttle.withTimeout(ctx, 5*time.Second)
	defer cancel()
	for !visible(ctx) && ctx.Err() == nil {
		time.Sleep(retryPause / 4)
	}
}

// AlterTopic changes the settings in set, and removes those in unset. It changes all or none.
func (c *Client) AlterTopic(ctx context.Context, name string, set map[string]string, unset []string) error {
	in := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		in.Configs = append(in.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: kmsg.StringPtr(set[key])})
	}
	for _, key := range unset {
		in.Configs = append(in.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	before, _ := c.Settings(ctx, name) // only for await
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{in}}
	_, err := ask(ctx, c, req, func(resp *kmsg.IncrementalAlterConfigsResponse) error {
		return only(resp.Resources, func(r *kmsg.IncrementalAlterConfigsResponseResource) error {
			return topicError(name, r.ErrorCode, r.ErrorMessage)
		})
	})
	differs := func(s Setting) bool {
		value, changed := set[s.Name]
		return changed && (!s.Own || s.Value != value) || s.Own && slices.Contains(unset, s.Name)
	}
	if err == nil && slices.ContainsFunc(before[name], differs) {
		c.await(ctx, func(ctx context.Context) bool {
			now, err := c.Settings(ctx, name)
			return err != nil || !slices.Equal(now[name], before[name])
		})
	}
	return err
}

// AddPartitions raises the number of a topic's partitions to total.
func (c *Client) AddPartitions(ctx context.Context, name string, total int32) error {
	req := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: total}}, TimeoutMillis: c.timeoutMillis()}
	_, err := ask(ctx, c, req, func(resp *kmsg.CreatePartitionsResponse) error {
		return only(resp.Topics, func(t *kmsg.CreatePartitionsResponseTopic) error {
			return topicError(name, t.ErrorCode, t.ErrorMessage)
		})
	})
	if err == nil {
		c.await(ctx, func(ctx context.Context) bool {
			t, err := c.Topic(ctx, name)
			return err != nil || len(t.Partitions) >= int(total)
		})
	}
	return err
}

// DeleteTopic deletes a topic.
func (c *Client) DeleteTopic(ctx context.Context, t Topic) error {
	req := &kmsg.DeleteTopicsRequest{TopicNames: []string{t.Name}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &t.Name}}, TimeoutMillis: c.timeoutMillis()}
	_, err := ask(ctx, c, req, func(resp *kmsg.DeleteTopicsResponse) error {
		return only(resp.Topics, func(r *kmsg.DeleteTopicsResponseTopic) error { return topicError(t.Name, r.ErrorCode, r.ErrorMessage) })
	})
	if err == nil {
		c.await(ctx, func(ctx context.Context) bool {
			now, err := c.Topic(ctx, t.Name)
			return err != nil || now.ID != t.ID
		})
	}
	return err
}

// Problems returns what keeps clients from using the cluster: brokers that do not answer at their
// advertised address, failed log directories, and partitions without a leader.
func (c *Client) Problems(ctx context.Context) ([]error, error) {
	resp, err := ask(ctx, c, kmsg.NewPtrMetadataRequest(), func(*kmsg.MetadataResponse) error { return nil })
	if err != nil {
		return nil, err
	}
	var problems []error
	for _, b := range resp.Brokers {
		err := c.retry(ctx, func(ctx context.Context) error {
			answer, err := c.kgo.Broker(int(b.NodeID)).Request(ctx, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}})
			if err != nil {
				return err
			}
			for _, dir := range answer.(*kmsg.DescribeLogDirsResponse).Dirs {
				if err := refused(dir.ErrorCode, nil); errors.Is(err, kerr.KafkaStorageError) {
					return fmt.Errorf("%s: %w", dir.Dir, err)
				}
			}
			return nil
		})
		c.lost = nil
		if err != nil {
			problems = append(problems, fmt.Errorf("broker %d: %w", b.NodeID, err))
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if t.Topic != nil && p.Leader < 0 {
				problems = append(problems, fmt.Errorf("%s-%d has no leader", *t.Topic, p.Partition))
			}
		}
	}
	return problems, ctx.Err()
}
