package security_test

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestCertificateUserMatchesKafkasAndTheLegacyNameFormat(t *testing.T) {
	var (
		cn, serial = asn1.ObjectIdentifier{2, 5, 4, 3}, asn1.ObjectIdentifier{2, 5, 4, 5}
		dc, uid    = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
		email      = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
	)
	ia5 := func(s string) asn1.RawValue { return asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte(s)} }
	ca := pki.New(t)
	files := server.TLSFiles{Cert: ca.Issue("server", time.Hour), ClientCA: ca.Path}
	for _, tt := range []struct {
		subject        pkix.RDNSequence
		kafkas, stored string
	}{
		{pkix.RDNSequence{{{Type: dc, Value: ia5("com")}}, {{Type: dc, Value: ia5("acme")}}, {{Type: cn, Value: "shop"}}},
			"CN=shop,DC=acme,DC=com", "CN=shop,0.9.2342.19200300.100.1.25=#130461636d65,0.9.2342.19200300.100.1.25=#1303636f6d"},
		{pkix.RDNSequence{{{Type: serial, Value: "42"}}, {{Type: cn, Value: "a=b#c"}, {Type: uid, Value: "u"}}},
			`CN=a\=b\#c+UID=u,2.5.4.5=#13023432`, "CN=a=b#c+0.9.2342.19200300.100.1.1=#130175,SERIALNUMBER=42"},
		{pkix.RDNSequence{{{Type: cn, Value: "shop"}}, {{Type: email, Value: ia5("a@b")}}},
			"1.2.840.113549.1.9.1=#1603614062,CN=shop", "1.2.840.113549.1.9.1=#0c03614062,CN=shop"},
	} {
		der, err := asn1.Marshal(tt.subject)
		require.NoError(t, err)
		config := ca.Client(ca.IssueFor(der))
		write := func(user string, permission kmsg.ACLPermissionType) access.ACL {
			a := access.Allow(user, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, topicName)
			a.Permission = permission
			return a
		}
		for name, other := range map[string]string{tt.kafkas: tt.stored, tt.stored: tt.kafkas} {
			b := start(t, server.Options{})
			c := dial(t, b.listen(server.ListenerOptions{TLSFiles: files})).withTLS(config)
			requireEqual(t, 29, c.produce(1))
			b.change(func(p *access.Policy) { p.Grant(write(name, kmsg.ACLPermissionTypeAllow)) })
			require.Zero(t, c.produce(1), name)
			b.change(func(p *access.Policy) { p.Grant(write(other, kmsg.ACLPermissionTypeDeny)) })
			require.EqualValues(t, 29, c.produce(1), "denied as %s", other)
			b.change(func(p *access.Policy) {
				p.SetAdmin(name, true)
				p.Quotas[name], p.Quotas[access.Everybody] = access.Quota{Produce: 1000}, access.Quota{Produce: 1e9}
			})
			answer := ask(c, produce(50_000))
			require.Zero(t, answer.Topics[0].Partitions[0].ErrorCode, name)
			require.Positive(t, answer.ThrottleMillis, name)

			b = start(t, server.Options{Security: server.Security{SuperUsers: []string{name}}})
			require.Zero(t, dial(t, b.listen(server.ListenerOptions{TLSFiles: files})).withTLS(config).produce(1), name)
			withLogin := dial(t, b.listen(server.ListenerOptions{TLSFiles: files, SASL: true})).withTLS(config).as("alice")
			require.EqualValues(t, 29, withLogin.produce(1), "a login replaces both names")
		}
	}
}
