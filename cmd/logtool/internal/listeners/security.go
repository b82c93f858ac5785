package listeners

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/server"
)

// protection is what a listener demands of its clients.
type protection struct{ sasl, tls, certificate bool }

func protectionOf(protocol string) protection {
	return protection{sasl: strings.Contains(protocol, "sasl"), tls: strings.Contains(protocol, "ssl")}
}

// isGiven reports whether one of the listeners demands at least as much.
func (p protection) isGiven(listeners []server.Listener) bool {
	return slices.ContainsFunc(listeners, func(l server.Listener) bool {
		files := l.TLSFiles
		return (!p.sasl || l.SASL) && (!p.tls || files.Cert != "") && (!p.certificate || files.ClientCA != "" && !files.ClientOptional)
	})
}

// CheckReplaced refuses the addresses of --listen if a listener of the settings has a security that none of them has.
func CheckReplaced(props map[string]string, flags []string, listeners []server.Listener) error {
	if len(flags) == 0 {
		return nil
	}
	props = maps.Clone(props)
	props["listeners"] = cmp.Or(props["listeners"], props["advertised.listeners"], "PLAINTEXT://:9092")
	protocols := Protocols(props, flags)
	for _, name := range slices.Sorted(maps.Keys(protocols)) {
		want, protocol := protectionOf(protocols[name]), strings.ToUpper(protocols[name])
		want.certificate = want.tls && strings.EqualFold(clientAuth(props, name), "required")
		if want.isGiven(listeners) {
			continue
		}
		what, try := protocol, "--listen "+protocol+"://HOST:PORT"
		if want.certificate {
			what, try = what+" with client certificates", try+" with --tls-client-ca"
		}
		return app.Hint(app.UsageErrorf("--listen would drop the security of a listener: %s has the protocol %s", app.Escaped(strings.ToUpper(name)), app.Escaped(what)),
			app.Escaped(try)+", or change the setting listeners instead")
	}
	return nil
}

// clientAuth returns ssl.client.auth of a listener. A variable may have dots for the underscores in its name.
func clientAuth(props map[string]string, listener string) string {
	const key = "ssl.client.auth"
	for given, value := range props {
		if Dotted(given) == Dotted("listener.name."+listener+"."+key) {
			return strings.TrimSpace(value)
		}
	}
	return strings.TrimSpace(props[key])
}

var (
	// loginKey matches the keys that say how clients log in. If a listener has SASL, ignoring one lets no further client in.
	loginKey    = regexp.MustCompile(`(^|\.)sasl\.(jaas\.config|enabled\.mechanisms|mechanism)$`)
	securityKey = regexp.MustCompile(`(?i)(^|[._])(sasl|ssl|security|authori[sz]er|principal|super|acl|reauth)([._]|$)`)
	// harmlessKey matches the security settings that restrict no client of a single broker with PEM files.
	harmlessKey    = regexp.MustCompile(`inter\.broker|controller|\.password$|endpoint\.identification|^security\.protocol$|^ssl\.protocol$`)
	secureListener = regexp.MustCompile(`(?i)(SASL_PLAINTEXT|SSL)://`)
)

// IsLoginKey reports whether a key says how clients log in, as the JAAS configuration of a listener does.
func IsLoginKey(key string) bool { return loginKey.MatchString(key) }

// CheckIgnored refuses ignored keys that are about security. A test could pass with them, and prove nothing.
func CheckIgnored(props map[string]string, ignored []seglog.UnknownPropertyError, listeners []server.Listener) error {
	for _, e := range ignored {
		isSecurity := slices.ContainsFunc(append([]string{e.Key}, e.Near...), securityKey.MatchString) ||
			slices.Contains(e.Near, "listeners") && secureListener.MatchString(props[e.Key])
		switch {
		case !isSecurity, harmlessKey.MatchString(e.Key):
		case loginKey.MatchString(e.Key):
			if !(protection{sasl: true}).isGiven(listeners) {
				return errNoListener(e.Key, "SASL_PLAINTEXT")
			}
		case len(e.Near) > 0:
			return app.UsageErrorf("a security setting cannot be ignored: %v", &e)
		default:
			return app.UsageErrorf("the security setting %s is not supported, and cannot be ignored: remove it", app.Escaped(e.Key))
		}
	}
	return nil
}

// CheckUnused refuses settings for SASL or TLS if all listeners are PLAINTEXT.
func CheckUnused(props map[string]string, listeners []server.Listener) error {
	if slices.ContainsFunc(listeners, func(l server.Listener) bool { return l.Protocol() != "PLAINTEXT" }) {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(props)) {
		switch value := strings.TrimSpace(props[key]); {
		case value == "" || harmlessKey.MatchString(key):
		case key == "sasl.enabled.mechanisms":
			return errNoListener(key, "SASL_PLAINTEXT")
		case strings.HasSuffix(key, "ssl.keystore.location"), strings.HasSuffix(key, "ssl.client.auth") && !strings.EqualFold(value, "none"):
			return errNoListener(key, "SSL")
		}
	}
	mapped := mappedProtocols(props)
	for _, name := range slices.Sorted(maps.Keys(mapped)) {
		if protocol := mapped[name]; protocol != name && protocol != "plaintext" && !isController(props, name) {
			return errNoListener(protocolMapKey, strings.ToUpper(name))
		}
	}
	return nil
}

func errNoListener(key, listener string) error {
	return app.UsageErrorf("%s asks for a security that no listener has: set listeners=%s://127.0.0.1:0, or remove it", app.Escaped(key), app.Escaped(listener))
}
