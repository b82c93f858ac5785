package server

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server/access"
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

// ConfigFromProperties reads a broker's settings under Kafka's keys, which docs/reference/settings.md
// lists. It refuses wrong values, and settings that ask for a security which the server cannot
// give. It opens the users file that seglog.users.file names. Omitted settings have Kafka's defaults, so
// records and commits expire, unlike with zero options.
func ConfigFromProperties(props map[string]string) (Config, error) {
	return ConfigWithUsers(props, nil)
}

// ConfigWithUsers is ConfigFromProperties with users that apply unless seglog.users.file is set.
func ConfigWithUsers(props map[string]string, users *access.Store) (Config, error) {
	c := Config{Server: Options{Security: Security{Users: users}}}
	c.Server.Groups.ExpireWithRecords = true
	p := parser{values: map[string]string{}}
	ofDir := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(props)) {
		s, value := brokerSetting(key), strings.TrimSpace(props[key])
		switch {
		case s == nil || s.OfServer && s.Inert != "":
			c.Ignored = append(c.Ignored, seglog.UnknownPropertyError{Key: key, Near: suggestions(key)})
		case !s.OfServer:
			p.values[key], ofDir[key] = value, value
		case key == properties.DeadLetterPrefix && value == "":
			p.values[key], c.Server.Shares.AnyDeadLetterName = value, true
		case value != "":
			p.add(s, key, value)
		}
	}
	var err error
	c.Dir, err = seglog.DirOptionsFromProperties(c.Dir, ofDir)
	p.errs = append(p.errs, err)
	p.fill(&c)
	c.Path, c.tls = p.logDir(), p.tls("", tlsSettings{})
	c.Listeners = p.listeners(c.tls)
	c.Server.ConnectionOverrides = p.connectionOverrides()
	p.security(&c.Server.Security)
	c.Server.given = &givenSettings{p.values, fieldValues(&c.Server, &c.Dir)}
	return c, errors.Join(p.errs...)
}

var listenerKey = regexp.MustCompile(`^listener\.name\.[^.]+\.((seglog\.)?ssl\..*)`)

// brokerSetting also finds a TLS setting with a listener's prefix.
func brokerSetting(key string) *properties.Setting {
	if m := listenerKey.FindStringSubmatch(key); m != nil {
		key = m[1]
	}
	return properties.OfBrokers().Get(key)
}

func suggestions(key string) []string {
	if brokerSetting(key) != nil {
		return nil
	}
	return properties.OfBrokers().Similar(key)
}

// parser has the valid settings, and collects what is wrong.
type parser struct {
	values map[string]string
	errs   []error
}

// add takes a setting of the server if its value is valid.
func (p *parser) add(s *properties.Setting, key, value string) {
	want, ok := s.Check(value)
	if ok && !hasData(key, value) {
		want, ok = properties.CheckList(key, value)
	}
	if !ok {
		p.refuse(key, value, want)
		return
	}
	p.values[key] = value
}

// hasData reports whether a setting names a log directory that is in use, however odd its name is.
func hasData(key, value string) bool {
	return (key == "log.dirs" || key == "log.dir") && slices.ContainsFunc(properties.Items(value), mayHavePartitions)
}

func (p *parser) refuse(key, value, want string) {
	p.errs = append(p.errs, wrongValue(key, value, want))
}

func wrongValue(key, value, want string) error {
	return &seglog.OptionError{Field: key, Value: strconv.Quote(value), Want: want}
}

// fill stores the server's settings that have a field.
func (p *parser) fill(c *Config) {
	for _, s := range properties.OfBrokers().Rows {
		value, given := p.values[s.Name]
		if given && s.Server != "" {
			s.Set(&c.Server, s.Server, value)
		}
		if given && s.OfServer && s.Dir != "" {
			s.Set(&c.Dir, s.Dir, value)
		}
	}
	// Kafka starts with a shortest session above the longest, and refuses every session.
	groups := &c.Server.Groups
	if cmp.Or(groups.MinSessionTimeout, defaultTime("group.min.session.timeout.ms")) > cmp.Or(groups.MaxSessionTimeout, defaultTime("group.max.session.timeout.ms")) {
		groups.MinSessionTimeout, groups.MaxSessionTimeout = time.Nanosecond, time.Nanosecond
	}
}

func defaultTime(key string) time.Duration {
	ms, _ := strconv.ParseInt(brokerSetting(key).Default, 10, 64)
	return millis(ms)
}

// logDir chooses one of several directories, unless that would hide partitions.
func (p *parser) logDir() string {
	key := "log.dirs"
	if p.values[key] == "" {
		key = "log.dir"
	}
	all := properties.Items(brokerSetting(key).Normal(p.values[key]))
	all = slices.DeleteFunc(all, func(path string) bool { return path == "" })
	if len(all) < 2 {
		return strings.Join(all, "")
	}
	used := slices.DeleteFunc(slices.Clone(all), func(path string) bool { return !mayHavePartitions(path) })
	if len(used) > 1 {
		p.refuse(key, p.values[key], "partitions in only one of the directories")
	}
	return append(used, all...)[0]
}

func mayHavePartitions(path string) bool {
	entries, err := vfs.OS.ReadDir(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		_, err := layout.ParseDir(e.Name())
		return err == nil
	})
}

func (p *parser) connectionOverrides() (limits map[string]int) {
	const key = "max.connections.per.ip.overrides"
	for _, item := range properties.Pairs(p.values[key]) {
		colon := strings.LastIndexByte(item, ':')
		n, err := strconv.ParseInt(item[colon+1:], 10, 32)
		if colon < 1 || err != nil {
			p.refuse(key, item, "host:number")
			continue
		}
		if limits == nil {
			limits = map[string]int{}
		}
		limits[strings.Trim(item[:colon], "[]")] = int(max(n, 0))
	}
	return limits
}

// listeners leaves out those of the controller.
func (p *parser) listeners(tls tlsSettings) (all []Listener) {
	controllers := properties.Words(strings.ToUpper(p.values["controller.listener.names"]))
	protocols := map[string]string{"SSL": "SSL", "SASL_SSL": "SASL_SSL", "SASL_PLAINTEXT": "SASL_PLAINTEXT"}
	for _, item := range properties.Pairs(strings.ToUpper(p.values["listener.security.protocol.map"])) {
		name, protocol, _ := strings.Cut(item, ":")
		protocols[name] = protocol
	}
	if p.values["listeners"] == "" && p.values["advertised.listeners"] != "" {
		p.values["listeners"] = "PLAINTEXT://:9092"
	}
	names, addresses := p.endpoints("listeners", controllers)
	advertisedNames, advertised := p.endpoints("advertised.listeners", controllers)
	for _, name := range advertisedNames {
		if addresses[name] == "" {
			p.refuse("advertised.listeners", name, "a name that listeners has")
		}
	}
	for _, name := range names {
		if protocols[name] == "" && properties.SeemsSecure(name) {
			p.refuse("listeners", name, "SSL, SASL_PLAINTEXT, SASL_SSL, or a name that listener.security.protocol.map has")
		}
		opts, err := p.tls("listener.name."+strings.ToLower(name)+".", tls).listener(cmp.Or(protocols[name], "PLAINTEXT"))
		if err != nil {
			p.errs = append(p.errs, fmt.Errorf("listeners: %s: %w", name, err))
		}
		opts.Advertise = advertised[name]
		all = append(all, Listener{addresses[name], opts})
	}
	return all
}

func (p *parser) endpoints(key string, without []string) (names []string, addresses map[string]string) {
	addresses = map[string]string{}
	for _, item := range properties.Words(p.values[key]) {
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
