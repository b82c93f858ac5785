// Package kafka is the client for a running broker: seglog's server, or any Kafka cluster. It
// returns the library's types, so that a command prints them as it does for a directory.
//
// franz-go provides the connections, the logins and the routing to coordinators. Records travel as
// encoded batches, which package record builds and decodes. Every call ends within Options.Timeout,
// plus the pauses that brokers request: see Throttle.
package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/seglog/seglog/internal/base/waiting"
)

const (
	connectTimeout = 10 * time.Second
	requestTimeout = 30 * time.Second
	// MaxTimeout is the largest Options.Timeout.
	MaxTimeout = 15 * time.Minute
	retryPause = 100 * time.Millisecond
)

// DialFunc opens a connection to the broker at host:port.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// Options are the settings of a Client.
type Options struct {
	Security
	// Timeout limits each call, with its retries. Default: 10 seconds for Connect, and 30 for the others.
	Timeout time.Duration
	// Patience is the default of Timeout for Connect and Survey, which needs it.
	Patience time.Duration
	// Dial replaces TCP.
	Dial DialFunc
	// Throttle, if not nil, tracks the pauses of this client. Successive clients of one cluster may share it.
	Throttle *Throttle
}

// Client is a connection to a cluster. One goroutine at a time may use it and its partitions.
type Client struct {
	// URL names the cluster.
	URL string

	kgo      *kgo.Client
	timeout  time.Duration
	patience time.Duration // for Connect and Survey
	survey
	throttle *Throttle
	tokens   *tokenLogin // nil unless the mechanism is OAUTHBEARER
	dialer   *dialer
	producer *producer // nil before the first append
	lost     error     // see ErrUnreachable
	// prefetched has the results of Prefetch that no iteration has used yet.
	prefetched map[*Partition][]fetched
}

// Check returns the error that Connect would return for the options, without connecting.
func (o *Options) Check() error {
	_, err := o.tlsConfig()
	if err == nil {
		_, err = o.mechanisms()
	}
	if err != nil {
		return settingsError{err}
	}
	return nil
}

// Connect connects to one of the URL's brokers, and logs in.
func Connect(ctx context.Context, u URL, opts Options) (*Client, error) {
	config, err := opts.tlsConfig()
	if err != nil {
		return nil, settingsError{err}
	}
	mechanisms, err := opts.mechanisms()
	if err != nil {
		return nil, settingsError{err}
	}
	patience := cmp.Or(opts.Timeout, opts.Patience, connectTimeout)
	c := &Client{URL: u.Cluster(), timeout: cmp.Or(opts.Timeout, requestTimeout), patience: patience, throttle: cmp.Or(opts.Throttle, new(Throttle))}
	if mechanisms[0] == OAuthBearer {
		c.tokens, err = opts.OAuth.login(c.timeout)
		if err != nil {
			return nil, settingsError{err}
		}
	}
	c.dialer = &dialer{open: opts.Dial, tls: config, throttle: c.throttle, reached: map[string]bool{}}
	c.dialer.timeout = cmp.Or(opts.Timeout, connectTimeout) / time.Duration(len(u.Seeds))
	if opts.Patience > 0 {
		c.dialer.conns = map[string][]net.Conn{}
	}
	for i, mechanism := range mechanisms {
		c.kgo, err = kgo.NewClient(c.options(u, &opts.Security, mechanism)...)
		if err != nil {
			return nil, settingsError{err}
		}
		if err = c.greet(ctx, u.Seeds); err == nil {
			return c, nil
		}
		c.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if errors.As(err, new(*loginError)) {
			break
		}
		if !errors.Is(err, kerr.UnsupportedSaslMechanism) || i == len(mechanisms)-1 {
			outage := isTimeout(err) || isBroken(err) && !errors.As(err, new(*tls.CertificateVerificationError))
			if err = c.explainGreeting(err, &opts.Security, mechanism, patience); outage {
				err = unreachable{err}
			}
			break
		}
	}
	return nil, fmt.Errorf("cannot connect to %s: %w", strings.Join(u.Seeds, ","), opts.nameUnsupported(err))
}

func (c *Client) options(u URL, s *Security, mechanism string) []kgo.Opt {
	versions := kversion.V4_2_0() // an older broker refuses a newer ApiVersions request, which costs a round trip
	for key, version := range map[kmsg.Key]int16{
		kmsg.Fetch: 12, kmsg.OffsetCommit: 9, kmsg.OffsetFetch: 9, // later versions name topics only by id
		kmsg.Produce: 11, kmsg.AddPartitionsToTxn: 3, kmsg.EndTxn: 4, // later versions select the transactions of KIP-890
	} {
		versions.SetMaxKeyVersion(key.Int16(), version)
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(u.Seeds...), kgo.ClientID("logtool"), kgo.Dialer(c.dialer.dial), kgo.MaxVersions(versions), kgo.DisableClientMetrics(),
		kgo.RequestTimeoutOverhead(max(c.timeout, time.Second)), kgo.ProduceRequestTimeout(max(c.timeout, time.Second)),
		kgo.WithHooks(c.throttle), kgo.RequestRetries(2), kgo.RetryBackoffFn(func(int) time.Duration { return retryPause / 4 }),
		// The first bytes of an HTTP or TLS answer, read as a length, are above this limit.
		kgo.BrokerMaxReadBytes(300 << 20),
	}
	switch login := (scram.Auth{User: s.User, Pass: s.Password}); mechanism {
	case Plain:
		return append(opts, kgo.SASL(plain.Auth{User: s.User, Pass: s.Password}.AsMechanism()))
	case ScramSHA256:
		return append(opts, kgo.SASL(login.AsSha256Mechanism()))
	case ScramSHA512:
		return append(opts, kgo.SASL(login.AsSha512Mechanism()))
	case OAuthBearer:
		return append(opts, kgo.SASL(c.tokens), kgo.WithHooks(c.tokens))
	case MSKIAM:
		return append(opts, kgo.SASL(iamMechanism(s.AWS)))
	}
	return opts
}

// headStart is how long a seed is asked alone, before the next one is asked too.
const headStart = 300 * time.Millisecond

// greet asks the seeds for the list of brokers, until one answers or refuses the login.
func (c *Client) greet(ctx context.Context, addresses []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	type outcome struct {
		survey
		err error
	}
	seeds := c.kgo.SeedBrokers()
	outcomes := make(chan outcome, len(seeds))
	for asked, ended := 0, 0; ended < len(seeds); {
		var next <-chan time.Time
		if i := asked; i < len(seeds) {
			go func() {
				brokers, err := listBrokers(ctx, seeds[i])
				outcomes <- outcome{survey{seed: addresses[i], brokers: brokers}, err}
			}()
			asked++
			next = time.After(headStart)
		}
		select {
		case <-next:
		case <-ctx.Done(): // franz-go may not end the first request of a connection
			return ctx.Err()
		case o := <-outcomes:
			c.survey, err = o.survey, o.err
			if err == nil || IsRefusal(err) || errors.Is(err, errTokenRefused) {
				return err
			}
			ended++
		}
	}
	return err
}

// explainGreeting names the likely cause. A broker that expects another protocol only closes the connection.
func (c *Client) explainGreeting(err error, s *Security, mechanism string, patience time.Duration) error {
	var unverified *tls.CertificateVerificationError
	var notTLS tls.RecordHeaderError
	failed := c.dialer.lastFailure()
	if failed != nil {
		err = failed.err
	}
	switch {
	case errors.Is(c.tokens.explain(err), errTokenRefused) && !errors.Is(err, kerr.IllegalSaslState):
		return errTokenRefused
	case mechanism == MSKIAM && errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("the broker refused the AWS credentials, or their policy lacks kafka-cluster:Connect: %.300s", err.Error())
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("the broker refused the login of %.100q with %s: the user or the password is wrong", s.User, mechanism)
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return fmt.Errorf("the broker does not offer %s; --mechanism selects PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, and --client-config also the others", mechanism)
	case errors.Is(err, kerr.IllegalSaslState):
		return errors.New("this listener takes no SASL login; omit the user and the mechanism")
	case errors.As(err, &unverified):
		return fmt.Errorf("%w; the certificate must name this host, and come from an authority of the system or of --tls-ca", err)
	case isTimeout(err):
		return fmt.Errorf("no answer within %v", patience)
	case failed != nil && !failed.handshake:
		return err
	case failed != nil && (errors.As(err, &notTLS) || isBroken(err)):
		return errors.New("the TLS handshake failed; this listener may not use TLS")
	case strings.Contains(err.Error(), "tls alert record"):
		return errors.New("this listener uses TLS; pass --tls or --tls-ca")
	case strings.Contains(err.Error(), "'HTTP'"):
		return errors.New("this is an HTTP server, not a broker")
	case strings.Contains(err.Error(), "remote error: tls"):
		return fmt.Errorf("%w; the broker may require another certificate (--client-cert)", err)
	case !isBroken(err):
		return err
	}
	var lacking []string
	if !s.TLS {
		lacking = append(lacking, "TLS (--tls)")
	} else if s.Cert == (PEM{}) {
		lacking = append(lacking, "a certificate (--client-cert)")
	}
	if !s.SASL {
		lacking = append(lacking, "a login (--user)")
	}
	if lacking == nil {
		return errors.New("the broker closed the connection; its log may name the cause")
	}
	return fmt.Errorf("the broker closed the connection; it may require %s, or be stopping", strings.Join(lacking, " or "))
}

// Close closes the connections.
func (c *Client) Close() error {
	c.kgo.Close()
	return nil
}

func isTimeout(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

// isBroken reports whether a connection was closed or has failed.
func isBroken(err error) bool {
	var op *net.OpError
	return errors.As(err, new(*dialFailure)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) || errors.As(err, &op) ||
		strings.Contains(err.Error(), "has died") || err.Error() == "unknown broker" // franz-go does not export these errors
}

// errAgain makes retry repeat an attempt that no error code has ended.
var errAgain = errors.New("not ready")

// passing reports whether an error of a request usually ends by itself, as when a leader changes or a
// coordinator loads. Kafka also calls damage, a failed disk and a missing topic retriable, but a user
// wants to know of those at once.
func passing(err error) bool {
	var code *kerr.Error
	if !errors.As(err, &code) {
		return errors.Is(err, errAgain) || isBroken(err)
	}
	switch code {
	case kerr.UnknownTopicOrPartition, kerr.CorruptMessage, kerr.KafkaStorageError:
		return errors.Is(err, errAgain)
	}
	return code.Retriable || code == kerr.ConcurrentTransactions
}

// triesOfOtherBrokers is how often a call meets a broker that was never reached. Many requests may go to any broker.
const triesOfOtherBrokers = 4

// retry repeats attempt while it fails with a passing error, for at most the client's timeout. It waits
// for a broker that restarts, but not for an address that it has never reached.
func (c *Client) retry(ctx context.Context, attempt func(context.Context) error) error {
	limited, cancel := c.throttle.withTimeout(ctx, c.timeout)
	defer cancel()
	var last error
	began := time.Now()
	backoff := waiting.Backoff{First: retryPause / 4, Max: 5 * retryPause}
	for tries := 1; c.lost == nil; tries++ {
		err := c.tokens.explain(attempt(limited))
		failed := c.dialer.lastFailure()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case limited.Err() != nil || isTimeout(err) && failed == nil:
			return c.giveUp(last)
		case failed != nil && isBroken(err) && !failed.reached && tries < triesOfOtherBrokers:
		case failed != nil && isBroken(err) && !failed.reached:
			c.lost = unreachable{fmt.Errorf("cannot connect to %s, which %s advertises: %w", failed.address, c.URL, failed.err)}
			return c.lost
		case failed != nil && isBroken(err):
			err = fmt.Errorf("lost the connection to %s: %w", failed.address, failed.err)
		case !passing(err):
			return err
		}
		if c.surveyed() && time.Since(began) > surveyedRetries {
			return again{err}
		}
		last = err
		select {
		case <-time.After(backoff.Next()):
		case <-limited.Done():
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return c.giveUp(last)
		}
	}
	return c.lost
}

// isAnswer reports whether an error comes from a broker's response, and not from the connection.
func isAnswer(err error) bool { return errors.As(err, new(*kerr.Error)) || errors.Is(err, errAgain) }

// giveUp returns the error for a call that has timed out. last is its last passing error, or nil.
func (c *Client) giveUp(last error) error {
	err := fmt.Errorf("%s: no answer within %v", c.URL, c.timeout)
	if last != nil {
		err = fmt.Errorf("%w; gave up after %v", last, c.timeout)
	}
	if isAnswer(last) {
		return err
	}
	c.lost = unreachable{err}
	return c.lost
}

// ask sends a request to the broker that is responsible for it. check returns the error in a response.
func ask[Resp kmsg.Response](ctx context.Context, c *Client, req kmsg.Request, check func(Resp) error) (resp Resp, err error) {
	err = c.retry(ctx, func(ctx context.Context) error {
		answer, err := c.kgo.Request(ctx, req)
		if err != nil {
			return explainVersion(req, err)
		}
		resp = answer.(Resp)
		return check(resp)
	})
	return resp, err
}

// errUnsupported is the error for a request that the broker does not know.
var errUnsupported = errors.New("the broker does not support the request")

func explainVersion(req kmsg.Request, err error) error {
	if err != nil && strings.Contains(err.Error(), "broker is too old") { // franz-go does not export this error
		return fmt.Errorf("%w %s", errUnsupported, kmsg.NameForKey(req.Key()))
	}
	return err
}

// only returns the error of the single entry that a response must have.
func only[T any](entries []T, check func(*T) error) error {
	if len(entries) != 1 {
		return fmt.Errorf("the broker's response has %d entries, want 1", len(entries))
	}
	return check(&entries[0])
}

// Lingering returns a context that ends two seconds after ctx. It lets an interrupted command send its
// last records or offsets.
func Lingering(ctx context.Context) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(2*time.Second, cancel) })
	return late, func() {
		stop()
		cancel()
	}
}
