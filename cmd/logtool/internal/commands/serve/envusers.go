package serve

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// This file finds the users of a server with --env where Kafka finds them: in JAAS configurations.

const (
	jaasKey       = "sasl.jaas.config"
	mechanismsKey = "sasl.enabled.mechanisms"
)

var allMechanisms = []string{string(access.ScramSHA512), string(access.ScramSHA256), string(access.Plain)}

// logins collects the users of all listeners.
type logins struct {
	*variables
	props      map[string]string
	passwords  map[string]string
	mechanisms []string
	file       jaasFile // nil until a listener needs it
	used       []string // the keys that were read
}

// usersFromVariables returns users in memory if a listener has SASL or the settings name an
// authorizer, unless there is a users file. It removes the settings that it has applied from props.
func (s *serve) usersFromVariables(props map[string]string) (*access.Store, error) {
	if !s.env {
		return nil, nil
	}
	l := logins{variables: s.variables, props: props, passwords: map[string]string{}}
	protocols := listenerProtocols(props, s.listen)
	l.respellListenerKeys(slices.Collect(maps.Keys(protocols)))
	if props[usersKey] != "" {
		return nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(protocols)) {
		if strings.HasPrefix(protocols[name], "sasl_") {
			if err := l.addListener(name); err != nil {
				return nil, app.UsageErrorf("listener %s: %v", strings.ToUpper(name), err)
			}
		}
	}
	for _, key := range l.used {
		delete(props, key)
		l.take(key)
	}
	open := props["authorizer.class.name"] == ""
	if open { // Kafka then lets every client do everything, whatever its name is
		for _, key := range []string{"super.users", "allow.everyone.if.no.acl.found", "principal.builder.class", "ssl.principal.mapping.rules"} {
			delete(props, key)
			l.drop(key)
		}
		if len(l.mechanisms) == 0 {
			return nil, nil
		}
		props["allow.everyone.if.no.acl.found"] = "true"
	}
	if len(l.mechanisms) > 0 {
		props[mechanismsKey] = strings.Join(l.mechanisms, ",")
	}
	users := access.InMemory()
	return users, users.Update(func(p *access.Policy) error {
		p.SetAdmin(access.Anonymous, open)
		for name, password := range l.passwords {
			if err := p.SetPassword(name, password); err != nil {
				return app.UsageErrorf("user %q of the JAAS configuration: %v", name, err)
			}
			p.SetAdmin(name, open)
		}
		return nil
	})
}

// checkLogins refuses users in memory if no client could ever log in, and says how long they last.
func (s *serve) checkLogins(users *access.Store, listeners []server.Listener) error {
	if users == nil {
		return nil
	}
	hasPassword := func(u access.User) bool { return len(u.Credentials) > 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Values(users.Policy().Users)), hasPassword) {
		if !slices.ContainsFunc(listeners, func(l server.Listener) bool { return !l.SASL }) {
			return app.Hint(app.UsageErrorf("all listeners have SASL, but no JAAS configuration has a user for their mechanisms"),
				`user_NAME="PASSWORD" in KAFKA_LISTENER_NAME_<LISTENER>_PLAIN_SASL_JAAS_CONFIG, or `+variableOf(usersKey))
		}
		if slices.ContainsFunc(listeners, func(l server.Listener) bool { return l.SASL }) {
			s.app.Warnf("no JAAS configuration has a user, so SASL logins fail until kafka-configs adds one")
		}
	}
	s.app.Warnf("passwords, ACLs and quotas that clients add last until the server stops, unless you set %s", variableOf(usersKey))
	return nil
}

// items splits a list of settings, in lower case.
func items(list string) []string {
	return strings.Fields(strings.ReplaceAll(strings.ToLower(list), ",", " "))
}

var spacedColon = regexp.MustCompile(`\s*:\s*`)

// listenerProtocols returns the protocol of each listener for clients, all in lower case.
func listenerProtocols(props map[string]string, flags []string) map[string]string {
	mapped, protocols := map[string]string{}, map[string]string{}
	for _, item := range items(spacedColon.ReplaceAllString(props["listener.security.protocol.map"], ":")) {
		name, protocol, _ := strings.Cut(item, ":")
		mapped[name] = protocol
	}
	for _, item := range items(props["listeners"] + "," + strings.Join(flags, ",")) {
		if name, _, named := strings.Cut(item, "://"); named && !slices.Contains(items(props["controller.listener.names"]), name) {
			protocols[name] = cmp.Or(mapped[name], name)
		}
	}
	return protocols
}

// respellListenerKeys corrects the keys of variables that have one underscore for the underscore or
// dash in the name of a listener or mechanism, as in KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_256_...
func (l *logins) respellListenerKeys(listeners []string) {
	dotted := strings.NewReplacer("_", ".", "-", ".")
	slices.SortFunc(listeners, func(a, b string) int { return len(b) - len(a) })
	for _, key := range slices.Sorted(maps.Keys(l.names)) {
		for _, listener := range listeners {
			prefix := "listener.name." + listener + "."
			rest, ok := strings.CutPrefix(dotted.Replace(key), dotted.Replace(prefix))
			if first, _, _ := strings.Cut(rest, "."); !ok || !slices.Contains([]string{"ssl", "seglog", "sasl", "plain", "scram"}, first) {
				continue
			}
			right := prefix + strings.Replace(rest, "scram.sha.", "scram-sha-", 1)
			if l.names[right] == "" {
				l.props[right], l.names[right] = l.props[key], l.names[key]
				delete(l.props, key)
				l.take(key)
			}
			break
		}
	}
}

func (l *logins) get(key string) string {
	l.used = append(l.used, key)
	return l.props[key]
}

func (l *logins) addListener(name string) error {
	prefix := "listener.name." + name + "."
	given := cmp.Or(l.get(prefix+mechanismsKey), l.props[mechanismsKey], strings.Join(allMechanisms, ","))
	supported := slices.DeleteFunc(items(given), func(m string) bool { return !slices.Contains(allMechanisms, strings.ToUpper(m)) })
	if len(supported) == 0 {
		return fmt.Errorf("its SASL mechanisms are %q, want PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 among them", given)
	}
	for _, mechanism := range supported {
		if upper := strings.ToUpper(mechanism); !slices.Contains(l.mechanisms, upper) {
			l.mechanisms = append(l.mechanisms, upper)
		}
		modules, err := l.modules(name, prefix+mechanism+"."+jaasKey)
		if err != nil {
			return err
		}
		for _, m := range modules {
			for user, password := range m.users(mechanism == "plain") {
				if err := l.addUser(user, password); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

var loginConfig = regexp.MustCompile(`-Djava\.security\.auth\.login\.config==?["']?(?:file:)?([^\s"']+)`)

// modules returns the JAAS configuration of one mechanism of a listener: that of the key, or else a
// section of the file in KAFKA_OPTS, or else sasl.jaas.config without a prefix.
func (l *logins) modules(listener, key string) ([]loginModule, error) {
	if path := loginConfig.FindStringSubmatch(l.values["opts"]); path != nil && l.props[key] == "" {
		if l.get("opts"); l.file == nil {
			text, err := vfs.ReadFile(vfs.OS, path[1], 1<<20)
			if err == nil {
				l.file, err = parseJAASFile(string(text))
			}
			if err != nil {
				return nil, fmt.Errorf("the JAAS file %s of KAFKA_OPTS: %w", path[1], err)
			}
		}
		for _, section := range []string{listener + ".KafkaServer", "KafkaServer"} {
			if modules, ok := l.file[section]; ok {
				return modules, nil
			}
		}
	}
	if l.props[key] == "" {
		key = jaasKey
	}
	modules, err := parseJAAS(l.get(key))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(l.names[key], key), err)
	}
	return modules, nil
}

var placeholder = regexp.MustCompile(`\$\{.*\}`)

func (l *logins) addUser(name, password string) error {
	if other, known := l.passwords[name]; known && other != password {
		return fmt.Errorf("user %q has two different passwords, but all listeners and mechanisms share one", name)
	}
	if placeholder.MatchString(password) { // as text, it would be a password that others can guess
		return fmt.Errorf("the password of user %q refers to a property or a config provider, which the server does not expand", name)
	}
	l.passwords[name] = password
	return nil
}
