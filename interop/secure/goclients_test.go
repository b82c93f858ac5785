package secure_test

import (
	"context"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

type goClient interface {
	produce(context.Context, attempt) error
	consume(context.Context, attempt) (string, error)
}

func (a attempt) repeat(ctx context.Context, send func() error) error {
	for ; a.forever && ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // paces the client
		_ = send() // a stalled machine can miss the end of a login
	}
	return send()
}

type franz struct{}

func (franz) with(ctx context.Context, a attempt, do func(*kgo.Client) error, opts ...kgo.Opt) error {
	opts = append(opts, kgo.SeedBrokers(a.addr), kgo.ClientID(a.name), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(50*time.Millisecond))
	if strings.HasSuffix(a.protocol, "SSL") {
		opts = append(opts, kgo.DialTLSConfig(a.ca.Client(a.cert)))
	}
	if auth := (franzscram.Auth{User: a.user, Pass: a.password}); a.mechanism != "" {
		opts = append(opts, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN": plain.Auth{User: a.user, Pass: a.password}.AsMechanism(), "SCRAM-SHA-256": auth.AsSha256Mechanism(), "SCRAM-SHA-512": auth.AsSha512Mechanism(),
		}[a.mechanism]))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	return do(client)
}

func (f franz) produce(ctx context.Context, a attempt) error {
	return f.with(ctx, a, func(client *kgo.Client) error {
		return a.repeat(ctx, func() error {
			return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(a.name)}).FirstErr()
		})
	})
}

func (f franz) consume(ctx context.Context, a attempt) (value string, err error) {
	err = f.with(ctx, a, func(client *kgo.Client) error {
		fetches := client.PollRecords(ctx, 1)
		fetches.EachRecord(func(r *kgo.Record) { value = string(r.Value) })
		return fetches.Err()
	}, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(a.name))
	return value, err
}

type saramaClient struct{ handshake int16 }

func (s saramaClient) config(a attempt) *sarama.Config {
	c := sarama.NewConfig()
	c.ClientID, c.Producer.Return.Successes, c.Consumer.Offsets.Initial = a.name, true, sarama.OffsetOldest
	c.Metadata.Retry.Max, c.Consumer.Group.Rebalance.Retry.Max, c.Consumer.MaxWaitTime = 0, 0, 100*time.Millisecond
	c.ApiVersionsRequest = s.handshake != sarama.SASLHandshakeV0
	c.Net.TLS.Enable, c.Net.TLS.Config = strings.HasSuffix(a.protocol, "SSL"), a.ca.Client(a.cert)
	login := &c.Net.SASL
	login.Enable, login.Version, login.Mechanism, login.User, login.Password = a.mechanism != "", s.handshake, sarama.SASLMechanism(a.mechanism), a.user, a.password
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &saramaSCRAM{hash: map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[a.mechanism]}
	}
	return c
}

type saramaSCRAM struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *saramaSCRAM) Begin(user, password, actAs string) error {
	client, err := s.hash.NewClient(user, password, actAs)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}

func (s saramaClient) produce(ctx context.Context, a attempt) error {
	producer, err := sarama.NewSyncProducer([]string{a.addr}, s.config(a))
	if err != nil {
		return err
	}
	defer producer.Close()
	return a.repeat(ctx, func() error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(a.name)})
		return err
	})
}

func (s saramaClient) consume(ctx context.Context, a attempt) (string, error) {
	group, err := sarama.NewConsumerGroup([]string{a.addr}, a.name, s.config(a))
	if err != nil {
		return "", err
	}
	defer group.Close()
	var first firstValue
	err = group.Consume(ctx, []string{topic}, &first)
	return string(first), err
}

type firstValue []byte

func (*firstValue) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*firstValue) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (v *firstValue) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	if message, ok := <-claim.Messages(); ok {
		*v = message.Value
	}
	return nil
}
