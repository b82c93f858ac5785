package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/server/access"
)

// security refuses a setting only if it would change who may do what.
func (p *parser) security(s *Security) {
	path := p.values["seglog.users.file"]
	if path != "" {
		var err error
		s.Users, err = access.Open(path)
		p.errs = append(p.errs, err)
	}
	hasUsers := path != "" || s.Users != nil
	if class := p.values["authorizer.class.name"]; class != "" && !hasUsers {
		p.refuse("authorizer.class.name", class, "a users file for the ACLs, too (seglog.users.file)")
	}
	mechanisms := p.values["sasl.enabled.mechanisms"]
	for _, name := range properties.Words(strings.ToUpper(mechanisms)) {
		if m := access.Mechanism(name); m == access.Plain || m.Hash() != nil {
			s.Mechanisms = append(s.Mechanisms, m)
		}
	}
	if len(properties.Words(mechanisms)) > 0 && len(s.Mechanisms) == 0 && hasUsers {
		p.refuse("sasl.enabled.mechanisms", mechanisms, "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 among them")
	}
	for principal := range strings.SplitSeq(p.values["super.users"], ";") {
		principal = strings.TrimSpace(principal)
		name, ok := properties.SuperUser(principal)
		if name != "" {
			s.SuperUsers = append(s.SuperUsers, name)
		}
		if !ok && principal != "" && s.Users != nil && !hasUser(s.Users, name) {
			p.refuse("super.users", principal, "User:NAME;User:NAME, with semicolons between the users, and without quotes or wildcards")
		}
	}
}

// hasUser reports whether there is a user of exactly this name, however odd it is.
func hasUser(users *access.Store, name string) bool {
	_, known := users.Policy().Users[name]
	return known
}

// tlsSettings are the ssl.* keys of the broker or of a listener.
type tlsSettings struct {
	cert, key, authorities, clientAuth string
	// These are checked when a listener needs them.
	keystoreType, truststoreType, mappingRules string
}

func (p *parser) tls(prefix string, s tlsSettings) tlsSettings {
	if cert := p.values[prefix+"ssl.keystore.location"]; cert != "" {
		s.cert, s.key = cert, ""
	}
	s.key = cmp.Or(p.values[prefix+"seglog.ssl.key.location"], s.key)
	s.authorities = cmp.Or(p.values[prefix+"ssl.truststore.location"], s.authorities)
	s.clientAuth = cmp.Or(strings.ToLower(p.values[prefix+"ssl.client.auth"]), s.clientAuth)
	s.keystoreType = cmp.Or(p.values[prefix+"ssl.keystore.type"], s.keystoreType)
	s.truststoreType = cmp.Or(p.values[prefix+"ssl.truststore.type"], s.truststoreType)
	s.mappingRules = cmp.Or(p.values[prefix+"ssl.principal.mapping.rules"], s.mappingRules)
	return s
}

// onlyDefault refuses any other value of a setting than its default.
func onlyDefault(key, value string) error {
	if want := brokerSetting(key).Default; value != "" && !strings.EqualFold(value, want) {
		return wrongValue(key, value, want)
	}
	return nil
}

func (s tlsSettings) listener(protocol string) (o ListenerOptions, err error) {
	transport, sasl := strings.CutPrefix(protocol, "SASL_")
	o.SASL = sasl
	switch asks := s.clientAuth == "required" || s.clientAuth == "requested"; {
	case transport == "PLAINTEXT":
		return o, nil
	case transport != "SSL":
		return o, fmt.Errorf("protocol %q, want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	case s.cert == "":
		err = fmt.Errorf("%s needs the server's certificate (--tls-cert or ssl.keystore.location)", protocol)
	case !asks:
		o.TLSFiles = TLSFiles{Cert: s.cert, Key: s.key}
	case s.authorities == "":
		err = fmt.Errorf("ssl.client.auth=%s needs ssl.truststore.location", s.clientAuth)
	default:
		o.TLSFiles = TLSFiles{s.cert, s.key, s.authorities, s.clientAuth == "requested"}
		err = onlyDefault("ssl.truststore.type", s.truststoreType)
		if !sasl { // other rules would give users other names than their ACLs have
			err = cmp.Or(err, onlyDefault("ssl.principal.mapping.rules", s.mappingRules))
		}
	}
	return o, cmp.Or(err, onlyDefault("ssl.keystore.type", s.keystoreType))
}

// Listener reads "PROTOCOL://host:port" or "host:port". Without a protocol, the listener
// has TLS if the settings have a certificate. It has SASL if they have users, unless
// clients must show a certificate.
func (c Config) Listener(address string) (Listener, error) {
	protocol, hostPort, named := strings.Cut(address, "://")
	if !named {
		protocol, hostPort = c.defaultProtocol(), address
	}
	opts, err := c.tls.listener(strings.ToUpper(protocol))
	return Listener{hostPort, opts}, err
}

func (c Config) defaultProtocol() string {
	protocol := "PLAINTEXT"
	if c.tls.cert != "" || c.tls.key != "" || c.tls.clientAuth == "required" {
		protocol = "SSL"
	}
	if c.Server.Security.Users != nil && c.tls.clientAuth != "required" {
		return "SASL_" + protocol
	}
	return protocol
}
