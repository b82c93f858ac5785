package serve

import (
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// withVariables is "logtool serve --env" before it binds an address.
type withVariables struct {
	*serve
	stderr strings.Builder
}

func environment(environ ...string) *withVariables {
	w, env := new(withVariables), app.System()
	env.Stderr, env.Environ = &w.stderr, func() []string { return environ }
	w.serve = &serve{app: app.New(env), env: true, sync: app.NewEnum("always", "always")}
	return w
}

func (w *withVariables) accepted(t *testing.T, args ...string) server.Config {
	t.Helper()
	config, err := w.configure(args)
	require.NoError(t, err)
	require.NotContains(t, w.stderr.String(), "hush")
	return config
}

// printed returns what the user sees of an error.
func (w *withVariables) printed(t *testing.T, err error) string {
	t.Helper()
	require.Error(t, err)
	w.app.Report(err)
	require.NotContains(t, w.stderr.String(), "hush")
	return w.stderr.String()
}

func writeTemp(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestEverySettingHasAVariable(t *testing.T) {
	require.Equal(t, "listener.name.a_b.scram-sha-256.x", keyOf("KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___256_X"))
	for _, s := range properties.OfBrokers().Rows {
		require.Equal(t, s.Name, keyOf(variableOf(s.Name)))
	}
}

func TestVariablesOverrideTheFileAndFlagsOverrideVariables(t *testing.T) {
	w := environment("KAFKA_NUM_PARTITIONS= 2\r", "KAFKA_SEGLOG_MAX_TOPICS=2", "KAFKA_SEGLOG_MAX_GROUPS=", "KAFKA_NODE_ID=0", "NUM_PARTITIONS=9",
		"CLUSTER_ID=first", "KAFKA_CLUSTER_ID=second", `KAFKA_LOG_DIRS=C:\new\data`, "KAFKA_LOG_DIR=/data", "KAFKA_LISTENERS=A://127.0.0.1:1,\\\n  B://127.0.0.1:2")
	w.config, w.set = writeTemp(t, "num.partitions=1\nseglog.max.topics=1\nseglog.max.groups=1\n"), []string{"seglog.max.topics=3"}
	c := w.accepted(t)
	require.Equal(t, []any{int32(2), 3, 1, int32(server.Zero), "first", `C:\new\data`},
		[]any{c.Server.Partitions, c.Server.Limits.Topics, c.Server.Groups.MaxGroups, c.Server.NodeID, c.Server.ClusterID, c.Path})
	require.Equal(t, []server.Listener{{Address: "127.0.0.1:1"}, {Address: "127.0.0.1:2"}}, c.Listeners)

	w.stderr.Reset()
	w.listen = []string{"127.0.0.1:3"}
	c = w.accepted(t, "/data")
	require.Equal(t, []any{"/data", []server.Listener{{Address: "127.0.0.1:3"}}}, []any{c.Path, c.Listeners})
	require.Contains(t, w.stderr.String(), "no effect here: KAFKA_CLUSTER_ID, KAFKA_LISTENERS, KAFKA_LOG_DIRS, KAFKA_SEGLOG_MAX_TOPICS\n")
}

func TestAnEmptyCleanupPolicyIsKept(t *testing.T) {
	c := environment("KAFKA_LOG_CLEANUP_POLICY=").accepted(t)
	require.Empty(t, properties.FormatTopic(&c.Dir.Log)["cleanup.policy"])
	require.NotZero(t, c.Dir.Log.CleanupPolicy)
}

func TestVariablesWithoutEffectAreListedInOneLine(t *testing.T) {
	w := environment("KAFKA_ZOOKEEPER_CONNECT=hush", "KAFKA_OPTS=-Djava.security.auth.login.config=/hush", "KAFKA_SSL_KEY_PASSWORD=hush",
		"KAFKA_MIN_INSYNC_REPLICAS=hush", "KAFKA_DEFAULT_REPLICATION_FACTOR=3", "KAFKA_LOG_PREALLOCATE=true", "KAFKA_SUPER_USERS=hush",
		"KAFKA_NUM_PARTITION=hush", "KAFKA_CFG_NODE_ID=hush", "KAFKA_SEGLOG_PORT=tcp://hush", "KAFKA_A\nB=hush", "KAFKA_=hush", "PATH=hush", "KAFKA_BROKER_ID=-1")
	w.accepted(t)
	require.Equal(t, `logtool: warning: these variables have no effect here: KAFKA_, "KAFKA_A\nB", KAFKA_CFG_NODE_ID (did you mean KAFKA_NODE_ID?), `+
		"KAFKA_DEFAULT_REPLICATION_FACTOR, KAFKA_LOG_PREALLOCATE, KAFKA_MIN_INSYNC_REPLICAS, KAFKA_NUM_PARTITION (did you mean KAFKA_NUM_PARTITIONS?), "+
		"KAFKA_OPTS, KAFKA_SEGLOG_PORT, KAFKA_SSL_KEY_PASSWORD, KAFKA_SUPER_USERS, KAFKA_ZOOKEEPER_CONNECT\n", w.stderr.String())

	for _, variable := range []string{"KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093", "KAFKA_PROCESS_ROLES=controller"} {
		w = environment(variable)
		w.accepted(t)
		require.Contains(t, w.stderr.String(), "run only one")
	}
}

func TestWithoutTheFlagOnlyABrokersVariablesAreMentioned(t *testing.T) {
	ofClients := []string{"KAFKA_BOOTSTRAP_SERVERS=a:1", "KAFKA_HOME=/opt", "KAFKA_SSL_KEYSTORE_LOCATION=a", "KAFKA_COMPRESSION_TYPE=lz4", "CLUSTER_ID=a", "KAFKA_LOG_DIR=/data"}
	for want, environ := range map[string][]string{
		"": ofClients,
		"logtool: warning: without --env, the server ignores KAFKA_LISTENERS, KAFKA_SEGLOG_ALLOW_UNAUTHENTICATED_NETWORK\n": append([]string{
			"KAFKA_SEGLOG_ALLOW_UNAUTHENTICATED_NETWORK=true", "KAFKA_LISTENERS=hush"}, ofClients...),
	} {
		w := environment(environ...)
		w.env = false
		c := w.accepted(t)
		require.Equal(t, want, w.stderr.String())
		require.Equal(t, []server.Listener{{Address: defaultListen}}, c.Listeners)
		require.False(t, c.Server.AllowUnauthenticatedNetwork)
	}
}

func TestListenersDefaultToTheAdvertisedOnes(t *testing.T) {
	c := environment("KAFKA_ADVERTISED_LISTENERS=A://my_kafka:1, B://[::1]:2,C://:3").accepted(t)
	var got []string
	for _, l := range c.Listeners {
		got = append(got, l.Address, l.Advertise)
	}
	require.Equal(t, []string{"0.0.0.0:1", "my_kafka:1", "0.0.0.0:2", "[::1]:2", "0.0.0.0:3", ":3"}, got)
}

const (
	plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule required "
	saslOnly    = "KAFKA_LISTENERS=SASL_PLAINTEXT://:0"
	plainUsers  = "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=" + plainModule
)

// The test binds nothing: a refusal comes before the bind, and Check stands for the allowed case.
func TestTheGuardNamesTheVariableThatLiftsIt(t *testing.T) {
	for lift, environ := range map[string][]string{
		"KAFKA_SEGLOG_ALLOW_UNAUTHENTICATED_NETWORK=true": {"KAFKA_LISTENERS=PLAINTEXT://:0"},
		"KAFKA_SEGLOG_ALLOW_UNENCRYPTED_NETWORK=true":     {saslOnly, plainUsers + `user_a="hush";`},
	} {
		w := environment(environ...)
		c := w.accepted(t)
		require.Error(t, c.Listeners[0].Check(&net.TCPAddr{}, c.Server))
		_, err := w.bind(c.Listeners[0], c.Server)
		require.Contains(t, w.printed(t, err), lift)

		c = environment(append(environ, lift)...).accepted(t)
		require.Equal(t, ":0", c.Listeners[0].Address)
		require.NoError(t, c.Listeners[0].Check(&net.TCPAddr{}, c.Server))
	}
}

func TestWhereUsersComeFrom(t *testing.T) {
	file := "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=" + writeTemp(t, "KafkaServer {"+plainModule+`user_file="hush file";};`+
		"inner.KafkaServer {"+plainModule+`user_section="hush section";};`)
	bare := "KAFKA_SASL_JAAS_CONFIG=" + plainModule + `user_bare="hush bare";`
	scram := "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SCRAM_SHA_256_SASL_JAAS_CONFIG=" + scramModule + `username="scram" password="hush scram";`
	own := plainUsers + "\\\n" + `username="broker" \ password="hush" user_größe="hush größe";`
	for want, environ := range map[string][]string{
		"größe":        {saslOnly, own, scram, file, bare, "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI,PLAIN"},
		"file scram":   {saslOnly, scram, file, bare},
		"scram":        {saslOnly, own, scram, "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256"},
		"bare":         {saslOnly, bare},
		"file section": {"KAFKA_LISTENERS=SASL_PLAINTEXT://:0,INNER://:0", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER : SASL_PLAINTEXT", file},
		"":             {"KAFKA_LISTENERS=SASL_PLAINTEXT://:0,PLAINTEXT://:0"},
	} {
		security := environment(environ...).accepted(t).Server.Security
		users := maps.Clone(security.Users.Policy().Users)
		require.True(t, users[access.Anonymous].Admin && security.AllowIfNoACL, "without an authorizer, all may do everything")
		delete(users, access.Anonymous)
		require.Equal(t, want, strings.Join(slices.Sorted(maps.Keys(users)), " "))
		for name, u := range users {
			require.True(t, u.Admin && u.Credentials[access.ScramSHA256].Matches(access.ScramSHA256, "hush "+name), name)
		}
	}
}

func TestAnAuthorizerOrAUsersFileTurnsACLsOn(t *testing.T) {
	const authorizer = "KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	for _, environ := range [][]string{
		{"KAFKA_LISTENERS=PLAINTEXT://:0", authorizer},
		{saslOnly, plainUsers + `user_a="hush";`, authorizer},
		{saslOnly, plainUsers + `user_a="hush";`, "KAFKA_SEGLOG_USERS_FILE=" + writeTemp(t, `{"version":1}`)},
	} {
		security := environment(append(environ, "KAFKA_SUPER_USERS=User:root")...).accepted(t).Server.Security
		require.Equal(t, []string{"root"}, security.SuperUsers)
		require.False(t, security.AllowIfNoACL)
		for _, u := range security.Users.Policy().Users {
			require.False(t, u.Admin)
		}
	}
}

func TestTLSFilesAreInTheImagesDirectory(t *testing.T) {
	c := environment("KAFKA_LISTENERS=SSL://:1,SSL_HOST://:2", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL_HOST:SSL", "KAFKA_SSL_CLIENT_AUTH=required",
		"KAFKA_SSL_KEYSTORE_FILENAME=server.pem", "KAFKA_SSL_KEYSTORE_CREDENTIALS=hush", "KAFKA_SSL_TRUSTSTORE_FILENAME=ca.pem",
		"KAFKA_LISTENER_NAME_SSL_HOST_SSL_CLIENT_AUTH=none", "KAFKA_SSL_PRINCIPAL_MAPPING_RULES=RULE:^CN=(.*)$/$1/").accepted(t)
	require.Equal(t, server.TLSFiles{Cert: "/etc/kafka/secrets/server.pem", ClientCA: "/etc/kafka/secrets/ca.pem"}, c.Listeners[0].TLSFiles)
	require.Equal(t, server.TLSFiles{Cert: "/etc/kafka/secrets/server.pem"}, c.Listeners[1].TLSFiles)
}

func TestARefusalNamesItsCauseAndNoSecret(t *testing.T) {
	for want, environ := range map[string][]string{
		"another value in KAFKA_LOG_RETENTION_HOURS":   {"KAFKA_LOG_RETENTION_HOURS=week", "KAFKA_SSL_KEY_PASSWORD=hush"},
		"KAFKA_SSL_KEYSTORE_TYPE":                      {"KAFKA_LISTENERS=SSL://:0", "KAFKA_SSL_KEYSTORE_FILENAME=a.jks", "KAFKA_SSL_KEYSTORE_TYPE=JKS"},
		"KAFKA_SSL_KEYSTORE_LOCATION has the content":  {"KAFKA_SSL_KEYSTORE_LOCATION=-----BEGIN PRIVATE KEY-----\nhush"},
		"KAFKA_SEGLOG_USERS_FILE is empty":             {"KAFKA_SEGLOG_USERS_FILE="},
		"KAFKA_AUTHORIZER_CLASS_NAME":                  {"KAFKA_AUTHORIZER_CLASS_NAME=com.example.Authorizer"},
		"no JAAS configuration has a user":             {saslOnly, plainUsers + `username="a" password="hush";`},
		`mechanisms are "OAUTHBEARER"`:                 {saslOnly, "KAFKA_SASL_ENABLED_MECHANISMS=OAUTHBEARER"},
		"PLAIN_SASL_JAAS_CONFIG: line 1: want NAME=":   {saslOnly, plainUsers + `user_a=hush hush;`},
		"PLAIN_SASL_JAAS_CONFIG has an invalid escape": {saslOnly, plainUsers + `user_a="\uhush";`},
		`user "a" of the JAAS configuration`:           {saslOnly, plainUsers + `user_a="";`},
		"does not expand":                              {saslOnly, plainUsers + `user_a="${env:hush}";`},
		"two different passwords":                      {saslOnly, plainUsers + `user_a="hush";` + plainModule + `user_a="hush2";`},
		"missing.conf of KAFKA_OPTS":                   {saslOnly, "KAFKA_OPTS=-Dp=hush -Djava.security.auth.login.config=missing.conf"},
	} {
		w := environment(environ...)
		_, err := w.configure(nil)
		require.Contains(t, w.printed(t, err), want)
	}
	w := environment("KAFKA_LOG_DIRS=/kafka")
	w.accepted(t)
	require.Contains(t, w.printed(t, w.blameLogDirs(fs.ErrPermission)), "a volume at KAFKA_LOG_DIRS")
}

func TestTheJournalEngagesByItselfUnlessItsFlagIsGiven(t *testing.T) {
	for _, c := range []struct{ given, value, auto bool }{{auto: true}, {given: true}, {given: true, value: true}} {
		w := environment()
		w.journalGiven, w.journal = c.given, c.value
		dir := w.accepted(t).Dir
		require.Equal(t, [2]bool{c.auto, c.value}, [2]bool{dir.AutoJournal, dir.Journal}, "%+v", c)
	}
}
