package server

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/seglog/seglog/server/access"
)

func (p *properties) limits() Limits {
	const most = math.MaxInt32
	return Limits{
		Connections:           int(p.number("max.connections", 1, most)),
		ConnectionsPerAddress: int(p.number("max.connections.per.ip", 1, most)),
		RequestMemory:         min(neverIfNegative(p.number("queued.max.request.bytes", -1, math.MaxInt64)), maxRequestMemory),
		InFlight:              int(p.number("seglog.max.in.flight", 1, maxInFlight)),
		LoginTimeout:          millis(p.number("seglog.login.timeout.ms", 1, most)),
		TransferTimeout:       millis(p.number("seglog.transfer.timeout.ms", 1, most)),
		Topics:                int(p.number("seglog.max.topics", 1, most)),
		Partitions:            int(p.number("seglog.max.partitions", 1, most)),
		Producers:             int(p.number("seglog.max.producers", 1, most)),
	}
}

func (p *properties) security() (s Security) {
	path := p.take("seglog.users.file")
	if path != "" {
		var err error
		s.Users, err = access.Open(path)
		p.errs = append(p.errs, err)
	}
	if class := p.oneOf("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"); class != "" && path == "" {
		p.refuse("authorizer.class.name", class, "a users file for the ACLs, too (seglog.users.file)")
	}
	// Other values would give users other names than their ACLs have.
	p.oneOf("ssl.principal.mapping.rules", "DEFAULT")
	p.oneOf("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
	for _, m := range listItems(strings.ToUpper(p.take("sasl.enabled.mechanisms"))) {
		s.Mechanisms = append(s.Mechanisms, access.Mechanism(m))
	}
	for principal := range strings.SplitSeq(p.take("super.users"), ";") {
		if name, ok := strings.CutPrefix(strings.TrimSpace(principal), "User:"); ok && name != "" {
			s.SuperUsers = append(s.SuperUsers, name)
		} else if strings.TrimSpace(principal) != "" {
			p.refuse("super.users", principal, "User:NAME;User:NAME")
		}
	}
	s.Reauthenticate = millis(p.number("connections.max.reauth.ms", 0, math.MaxInt64))
	s.AllowIfNoACL = p.oneOf("allow.everyone.if.no.acl.found", "true", "false") == "true"
	checked := s
	p.errs = append(p.errs, checked.fillDefaults())
	return s
}

// oneOf is "" for a key that is missing.
func (p *properties) oneOf(key string, allowed ...string) string {
	value := p.take(key)
	if i := slices.IndexFunc(allowed, func(s string) bool { return strings.EqualFold(s, value) }); i >= 0 {
		return allowed[i]
	}
	if value != "" {
		p.refuse(key, value, strings.Join(allowed, " or "))
	}
	return ""
}

// tlsSettings are the ssl.* keys of the broker or of a listener.
type tlsSettings struct{ cert, key, authorities, clientAuth string }

func (p *properties) tls(prefix string, s tlsSettings) tlsSettings {
	p.oneOf(prefix+"ssl.keystore.type", "PEM")
	p.oneOf(prefix+"ssl.truststore.type", "PEM")
	if cert := p.take(prefix + "ssl.keystore.location"); cert != "" {
		s.cert, s.key = cert, ""
	}
	s.key = cmp.Or(p.take(prefix+"seglog.ssl.key.location"), s.key)
	s.authorities = cmp.Or(p.take(prefix+"ssl.truststore.location"), s.authorities)
	s.clientAuth = cmp.Or(p.oneOf(prefix+"ssl.client.auth", "required", "requested", "none"), s.clientAuth)
	return s
}

func (s tlsSettings) listener(protocol string) (o ListenerOptions, err error) {
	transport, sasl := strings.CutPrefix(protocol, "SASL_")
	o.SASL = sasl
	switch asks := s.clientAuth == "required" || s.clientAuth == "requested"; {
	case transport == "PLAINTEXT":
	case transport != "SSL":
		err = fmt.Errorf("protocol %q, want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	case s.cert == "":
		err = fmt.Errorf("%s needs the server's certificate (--tls-cert or ssl.keystore.location)", protocol)
	case !asks:
		o.TLSFiles = TLSFiles{Cert: s.cert, Key: s.key}
	case s.authorities == "":
		err = fmt.Errorf("ssl.client.auth=%s needs ssl.truststore.location", s.clientAuth)
	default:
		o.TLSFiles = TLSFiles{s.cert, s.key, s.authorities, s.clientAuth == "requested"}
	}
	return o, err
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
