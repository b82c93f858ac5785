package server_test

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestConfigFromProperties(t *testing.T) {
	config, err := server.ConfigFromProperties(map[string]string{
		"listeners":                 "inside://:9092, OUTSIDE://[::1]:19092,CONTROLLER://:9093",
		"advertised.listeners":      "INSIDE://kafka:9092,CONTROLLER://localhost:9093",
		"controller.listener.names": "CONTROLLER", "num.io.threads": "8",
		"log.dirs": "data ", "num.partitions": "6", "auto.create.topics.enable": "FALSE",
		"log.retention.hours": "2", "offsets.retention.minutes": "3",
	})
	require.NoError(t, err)
	is(t, []server.Listener{{Address: ":9092", ListenerOptions: server.ListenerOptions{Advertise: "kafka:9092"}}, {Address: "[::1]:19092"}}, config.Listeners)
	require.EqualExportedValues(t, server.Options{Partitions: 6, NoAutoCreate: true, Groups: offsetslog.Options{Retention: 3 * time.Minute, ExpireWithRecords: true}}, config.Server)
	is(t, "data", config.Path)
	is(t, 2*time.Hour, config.Dir.Log.RetentionTime)
	is(t, []seglog.UnknownPropertyError{{Key: "num.io.threads"}}, config.Ignored)

	for key, value := range map[string]string{
		"listeners": "SASL_SSL://:9092", "max.connections": "-1", "advertised.listeners": "OTHER://a:1", "num.partitions": "0",
		"delete.topic.enable": "no", "log.retention.hours": "week", "authorizer.class.name": "Acls", "node.id": "-1",
		"max.connections.per.ip.overrides": "localhost", "principal.builder.class": "Mine", "log.retention.minutes": "0",
	} {
		_, err := server.ConfigFromProperties(map[string]string{key: value})
		require.ErrorContains(t, err, key)
	}
}

func propertiesOf(lines ...string) map[string]string {
	props := map[string]string{}
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		props[key] = value
	}
	return props
}

func TestSecurityThatCannotBeGivenIsRefusedWhereItIsUsed(t *testing.T) {
	users := filepath.Join(t.TempDir(), "users.json")
	store, err := access.Create(users)
	require.NoError(t, err)
	require.NoError(t, store.Update(func(p *access.Policy) error { p.SetAdmin("root", true); return nil }))
	withUsers := propertiesOf("seglog.users.file=" + users)
	withTLS := propertiesOf("listeners=SSL://:9093", "ssl.keystore.location=cert", "ssl.client.auth=required", "ssl.truststore.location=ca")
	for line, user := range map[string]map[string]string{
		"ssl.keystore.type=JKS": withTLS, "ssl.truststore.type=PKCS12": withTLS, "listener.name.ssl.ssl.keystore.type=JKS": withTLS,
		"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/": withTLS, "listener.name.ssl.ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/": withTLS,
		"sasl.enabled.mechanisms=GSSAPI": withUsers, "super.users=admin": withUsers,
	} {
		props := propertiesOf(line)
		_, err := server.ConfigFromProperties(props)
		require.NoError(t, err, line)
		maps.Copy(props, user)
		_, err = server.ConfigFromProperties(props)
		key, _, _ := strings.Cut(strings.TrimPrefix(line, "listener.name.ssl."), "=")
		require.ErrorContains(t, err, key)
	}
	config, err := server.ConfigFromProperties(propertiesOf("seglog.users.file="+users, "sasl.enabled.mechanisms=GSSAPI,PLAIN", "super.users=Group:ops;User:a"))
	require.NoError(t, err)
	is(t, []access.Mechanism{access.Plain}, config.Server.Security.Mechanisms)
	is(t, []string{"a"}, config.Server.Security.SuperUsers)

	config, err = server.ConfigFromProperties(propertiesOf("ssl.keystore.location=cert", "ssl.keystore.type=JKS"))
	require.NoError(t, err)
	_, err = config.Listener("127.0.0.1:9093")
	require.ErrorContains(t, err, "ssl.keystore.type")
}

func TestOfSeveralLogDirectoriesTheOneWithPartitionsIsServed(t *testing.T) {
	first, second := filepath.Join(t.TempDir(), "missing"), t.TempDir()
	props := propertiesOf("log.dirs=" + first + ", " + second)
	for _, want := range []string{first, second} {
		config, err := server.ConfigFromProperties(props)
		require.NoError(t, err)
		is(t, want, config.Path)
		require.NoError(t, os.MkdirAll(filepath.Join(second, "t-0"), 0o755))
	}
	require.NoError(t, os.MkdirAll(filepath.Join(first, "t-1"), 0o755))
	_, err := server.ConfigFromProperties(props)
	require.ErrorContains(t, err, "log.dirs")
}

func TestAMistypedSettingOfTheServerNamesTheRightOne(t *testing.T) {
	config, err := server.ConfigFromProperties(propertiesOf("max.conections=5", "group.consumer.min.session.timeout.ms=5"))
	require.NoError(t, err)
	is(t, []seglog.UnknownPropertyError{{Key: "group.consumer.min.session.timeout.ms"}, {Key: "max.conections", Near: []string{"max.connections"}}}, config.Ignored)
}

func TestAListThatCannotMeanWhatItSeemsToIsRefused(t *testing.T) {
	users := access.InMemory()
	require.NoError(t, users.Update(func(p *access.Policy) error { return p.SetPassword("doe, j", "secret") }))
	refused := map[string][]string{
		"super.users": {"User:admin,User:bob", "User:admin User:bob", "User:admin,bob", `"User:admin"`, `"User:a;User:b"`, `User:"a"`, "[User:a]", "user:a",
			"User: a", "User:", "User:*", "User:a # admin", "User:CN=a,O=b,User:CN=c", "Group:ops,User:a"},
		"listeners":                        {`"SSL://:1"`, "[A://:1]", "SASL://:1", "OUTER_TLS://:1"},
		"controller.listener.names":        {"A://:1", "A # the controller"},
		"listener.security.protocol.map":   {"A=SSL", "A:TLS", "A:SSL,A:PLAINTEXT", "'A:SSL'", "A:SSL;B:SSL"},
		"sasl.enabled.mechanisms":          {"PLAIN,SCRAM-SHA256", "PLAIN,SHA-512"},
		"max.connections.per.ip.overrides": {"a:1;b:2", `"a":1`},
	}
	for _, s := range properties.OfBrokers().Rows {
		if s.Type == properties.List && s.Inert == "" {
			refused[s.Name] = append(refused[s.Name], `"a,b"`, "a;b", "[a, b]")
		}
	}
	for key, values := range refused {
		for _, value := range values {
			_, err := server.ConfigWithUsers(map[string]string{key: value}, users)
			require.ErrorContains(t, err, key, value)
		}
	}

	odd := filepath.Join(t.TempDir(), "a;b")
	require.NoError(t, os.MkdirAll(filepath.Join(odd, "t-0"), 0o755))
	config, err := server.ConfigWithUsers(propertiesOf(`super.users=User:o'neil; User:CN=a,O="b, c";User:doe, j;`, "log.dirs="+odd,
		"max.connections.per.ip.overrides=[::1]:5", "listeners=CLASSLESS://[::1]:1"), users)
	require.NoError(t, err)
	is(t, []string{"o'neil", `CN=a,O="b, c"`, "doe, j"}, config.Server.Security.SuperUsers)
}
