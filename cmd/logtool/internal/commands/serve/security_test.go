package serve

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/server"
)

const (
	authorizerSetting = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	saslSetting       = "listeners=SASL_PLAINTEXT://:0"
	usersSetting      = "listener.name.sasl_plaintext.plain.sasl.jaas.config=" + plainModule + `user_a="hush";`
)

// forTest is the broker of the JVM package.
func forTest(settings ...string) *withVariables {
	w := environment()
	w.env, w.test.on, w.ignoreUnknown, w.set = false, true, true, settings
	return w
}

func TestListenDropsNoSecurity(t *testing.T) {
	const cert, ca = "KAFKA_SSL_KEYSTORE_LOCATION=cert", "KAFKA_SSL_TRUSTSTORE_LOCATION=ca"
	users := plainUsers + `user_a="hush";`
	for _, c := range []struct {
		environ          []string
		refused, allowed string
	}{
		{[]string{saslOnly, users}, "", "SASL_PLAINTEXT://"},
		{[]string{saslOnly, users}, "PLAINTEXT://", "SASL_PLAINTEXT://"},
		{[]string{"KAFKA_LISTENERS=A://:1,B://:2", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=B:SASL_PLAINTEXT", users}, "", "SASL_PLAINTEXT://"},
		{[]string{"KAFKA_ADVERTISED_LISTENERS=SSL://a:1", cert}, "PLAINTEXT://", ""},
		{[]string{"KAFKA_LISTENERS=SASL_SSL://:1", cert, "KAFKA_SASL_JAAS_CONFIG=" + plainModule + `user_a="hush";`}, "", "SASL_SSL://"},
		{[]string{"KAFKA_LISTENERS=A_B://:1", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A_B:SSL", cert, ca, "KAFKA_LISTENER_NAME_A_B_SSL_CLIENT_AUTH=required"}, "SSL://", "-"},
	} {
		w := environment(c.environ...)
		w.listen = []string{c.refused + "127.0.0.1:0"}
		_, err := w.configure(nil)
		require.Contains(t, w.printed(t, err), "--listen would drop the security", c)
		if c.allowed != "-" {
			w.listen = []string{c.allowed + "127.0.0.1:0"}
			w.accepted(t)
		}
	}
}

func TestAnAuthorizerAloneAsksForNoLogin(t *testing.T) {
	for _, listen := range [][]string{nil, {"127.0.0.1:0"}} {
		w := environment("KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
		w.listen = listen
		c := w.accepted(t)
		require.Equal(t, "PLAINTEXT", c.Listeners[0].Protocol())
		require.NotNil(t, c.Server.Security.Users)
	}
}

func TestAFixedPortKeepsEveryListener(t *testing.T) {
	sasl := server.ListenerOptions{SASL: true}
	for listeners, want := range map[string][]server.Listener{
		"SASL_PLAINTEXT://localhost:7":        {{Address: "127.0.0.1:7", ListenerOptions: sasl}},
		"SASL_PLAINTEXT://:1,PLAINTEXT://:2":  {{Address: "127.0.0.1:7", ListenerOptions: sasl}, {Address: "127.0.0.1:2"}},
		"PLAINTEXT://:17,SASL_PLAINTEXT://:7": {{Address: "127.0.0.1:7", ListenerOptions: sasl}, {Address: "127.0.0.1:17"}},
	} {
		w := forTest("listeners="+listeners, usersSetting)
		w.test.port = 7
		require.Equal(t, want, w.accepted(t).Listeners)
	}
}

func TestATestBrokerIgnoresNoSecuritySetting(t *testing.T) {
	for want, settings := range map[string][]string{
		"set listener.name.<listener>.plain.sasl.jaas.config": {saslSetting},
		"jaas.config asks for a security":                     {usersSetting},
		"mechanisms asks for a security":                      {"sasl.enabled.mechanisms=PLAIN"},
		"ssl.client.auth asks for a security":                 {"listeners=PLAINTEXT://:0", "ssl.client.auth=required"},
		"set listeners=OUTER://":                              {"listener.security.protocol.map=OUTER:SASL_PLAINTEXT"},
		"did you mean authorizer.class.name":                  {"authoriser.class.name=a"},
		"did you mean listeners":                              {"listener=SASL_PLAINTEXT://:0"},
		"handler.class is not supported":                      {saslSetting, usersSetting, "listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=a"},
		"ssl.enabled.protocols is not supported":              {"ssl.enabled.protocols=TLSv1.3"},
		"with semicolons":                                     {authorizerSetting, "super.users=User:a,User:b"},
		"super.users has no effect without an authorizer":     {"super.users=User:a"},
		"acl.found has no effect without an authorizer":       {saslSetting, usersSetting, "allow.everyone.if.no.acl.found=False"},
		"want the spelling":                                   {saslSetting, usersSetting, "sasl.enabled.mechanisms=PLAIN,SCRAM_SHA_256"},
	} {
		w := forTest(settings...)
		_, err := w.configure(nil)
		require.ErrorContains(t, err, want)
		for _, other := range []string{"--", "KAFKA_"} {
			require.NotContains(t, w.printed(t, err), other, "a test can set neither flags nor variables")
		}
	}

	w := forTest(saslSetting, usersSetting, "allow.everyone.if.no.acl.found=true", "security.inter.broker.protocol=SASL_PLAINTEXT", "ssl.key.password=hush")
	require.True(t, w.accepted(t).Listeners[0].SASL)
	require.Contains(t, strings.Join(w.test.warnings, "\n"), "acl.found has no effect without authorizer.class.name")
}

func TestAKilledTestBrokerDoesNotResumeWithoutItsACLs(t *testing.T) {
	w := forTest(saslSetting, usersSetting, authorizerSetting)
	w.test.resume = "token"
	_, err := w.configure(nil)
	require.ErrorContains(t, err, "its ACLs were in the memory of the killed process")
}
