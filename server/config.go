package server

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server/internal/catalog"
	"github.com/seglog/seglog/txn"
)

// Config is what a server.properties file of Kafka says.
type Config struct {
	// Path is log.dirs, or empty.
	Path      string
	Dir       seglog.DirOptions
	Server    Options
	Listeners []Listener
	// Ignored are the keys that have no effect here, sorted: those about replication,
	// controllers and threads, and unknown ones. Near names what a typo may have meant.
	Ignored []seglog.UnknownPropertyError

	tls tlsSettings
}

// Listener is an entry of listeners, with its entry of advertised.listeners.
type Listener struct {
	// Address is the host:port to listen on.
	Address string
	ListenerOptions
}

// ConfigFromProperties reads a broker's settings under Kafka's keys. It refuses wrong
// values, and settings that ask for a security which the server cannot give. It opens the
// users file that seglog.users.file names.
func ConfigFromProperties(props map[string]string) (Config, error) {
	var c Config
	p := properties{left: map[string]string{}}
	for key, value := range props {
		p.left[key] = strings.TrimSpace(value)
	}
	c.Path, c.Dir.MetadataDir = cmp.Or(p.take("log.dirs"), p.take("log.dir")), p.take("metadata.log.dir")
	if strings.Contains(c.Path, ",") {
		p.refuse("log.dirs", c.Path, "one directory")
	}
	c.tls = p.tls("", tlsSettings{})
	c.Server, c.Listeners = p.serverOptions(), p.listeners(c.tls)
	c.Dir.Log.TransactionMaxTimeout = c.Server.Transactions.MaxTimeout
	for _, key := range slices.Sorted(maps.Keys(p.left)) {
		var unknown *seglog.UnknownPropertyError
		if _, err := seglog.DirOptionsFromProperties(c.Dir, map[string]string{key: p.left[key]}); errors.As(err, &unknown) {
			c.Ignored = append(c.Ignored, *unknown)
			p.take(key)
		}
	}
	var err error
	c.Dir, err = seglog.DirOptionsFromProperties(c.Dir, p.left)
	return c, errors.Join(append(p.errs, err)...)
}

// properties hands out each setting once, and collects what is wrong.
type properties struct {
	left map[string]string
	errs []error
}

func (p *properties) serverOptions() Options {
	const most = math.MaxInt32
	return Options{
		NodeID:          int32(cmp.Or(p.number("node.id", 0, most), p.number("broker.id", 0, most))),
		Partitions:      int32(p.number("num.partitions", 1, catalog.MaxPartitions)),
		NoAutoCreate:    p.isFalse("auto.create.topics.enable"),
		NoDeleteTopics:  p.isFalse("delete.topic.enable"),
		MaxRequestBytes: int32(p.number("socket.request.max.bytes", 1, most)),
		MaxFetchBytes:   int32(p.number("fetch.max.bytes", 1, most)),
		IdleTimeout:     millis(neverIfNegative(p.number("connections.max.idle.ms", -1, math.MaxInt64))),
		Limits:          p.limits(),
		Security:        p.security(),
		Transactions: txn.Options{
			MaxIDs:        int(p.number("seglog.max.transactional.ids", 1, most)),
			Partitions:    int32(p.number("transaction.state.log.num.partitions", 1, catalog.MaxPartitions)),
			MaxTimeout:    millis(p.number("transaction.max.timeout.ms", 1, most)),
			IDExpiration:  millis(p.number("transactional.id.expiration.ms", 1, most)),
			CheckInterval: millis(p.number("transaction.abort.timed.out.transaction.cleanup.interval.ms", 1, most)),
		},
		Groups: offsetslog.Options{
			Partitions:             int32(p.number("offsets.topic.num.partitions", 1, catalog.MaxPartitions)),
			MaxMetadata:            int(p.number("offset.metadata.max.bytes", 1, math.MaxInt16)),
			MaxGroups:              int(p.number("seglog.max.groups", 1, most)),
			MaxGroupSize:           int(p.number("group.max.size", 1, most)),
			Retention:              millis(60_000 * p.number("offsets.retention.minutes", 1, most)),
			RetentionCheckInterval: millis(p.number("offsets.retention.check.interval.ms", 1, math.MaxInt64)),
			MinSessionTimeout:      millis(p.number("group.min.session.timeout.ms", 1, most)),
			MaxSessionTimeout:      millis(p.number("group.max.session.timeout.ms", 1, most)),
			InitialRebalanceDelay:  millis(p.number("group.initial.rebalance.delay.ms", 0, most)),

			ConsumerSessionTimeout:    millis(p.number("group.consumer.session.timeout.ms", 3, most)),
			ConsumerHeartbeatInterval: millis(p.number("group.consumer.heartbeat.interval.ms", 1, most)),
		},
	}
}

func neverIfNegative(ms int64) int64 {
	if ms < 0 {
		return math.MaxInt64
	}
	return ms
}

// listeners leaves out those of the controller.
func (p *properties) listeners(tls tlsSettings) (all []Listener) {
	controllers := listItems(strings.ToUpper(p.take("controller.listener.names")))
	protocols := map[string]string{"SSL": "SSL", "SASL_SSL": "SASL_SSL", "SASL_PLAINTEXT": "SASL_PLAINTEXT"}
	for _, item := range listItems(strings.ToUpper(p.take("listener.security.protocol.map"))) {
		name, protocol, _ := strings.Cut(item, ":")
		protocols[name] = protocol
	}
	if p.left["listeners"] == "" && p.left["advertised.listeners"] != "" {
		p.left["listeners"] = "PLAINTEXT://:9092"
	}
	names, addresses := p.endpoints("listeners", controllers)
	advertisedNames, advertised := p.endpoints("advertised.listeners", controllers)
	for _, name := range advertisedNames {
		if addresses[name] == "" {
			p.refuse("advertised.listeners", name, "a name that listeners has")
		}
	}
	for _, name := range names {
		opts, err := p.tls("listener.name."+strings.ToLower(name)+".", tls).listener(cmp.Or(protocols[name], "PLAINTEXT"))
		if err != nil {
			p.errs = append(p.errs, fmt.Errorf("listeners: %s: %w", name, err))
		}
		opts.Advertise = advertised[name]
		all = append(all, Listener{addresses[name], opts})
	}
	return all
}

func (p *properties) endpoints(key string, without []string) (names []string, addresses map[string]string) {
	addresses = map[string]string{}
	for _, item := range listItems(p.take(key)) {
		name, hostPort, _ := strings.Cut(item, "://")
		name = strings.ToUpper(name)
		if _, ok := parseAddress(hostPort); !ok || addresses[name] != "" {
			p.refuse(key, item, "NAME://host:port, each name once")
		} else if !slices.Contains(without, name) {
			names, addresses[name] = append(names, name), hostPort
		}
	}
	return names, addresses
}

func (p *properties) take(key string) string {
	defer delete(p.left, key)
	return p.left[key]
}

func (p *properties) refuse(key, value, want string) {
	p.errs = append(p.errs, &seglog.OptionError{Field: key, Value: strconv.Quote(value), Want: want})
}

// number is 0 for a key that is missing.
func (p *properties) number(key string, low, high int64) int64 {
	value := p.take(key)
	n, err := strconv.ParseInt(value, 10, 64)
	if value != "" && (err != nil || n < low || n > high) {
		p.refuse(key, value, fmt.Sprintf("%d to %d", low, high))
	}
	return n
}

func (p *properties) isFalse(key string) bool {
	value := strings.ToLower(p.take(key))
	if value != "" && value != "true" && value != "false" {
		p.refuse(key, value, "true or false")
	}
	return value == "false"
}
