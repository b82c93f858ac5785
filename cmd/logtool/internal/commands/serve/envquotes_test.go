package serve

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/properties"
)

func TestEveryVariableIsReadAsAShellWouldReadIt(t *testing.T) {
	values := map[string]string{
		"CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qk", "KAFKA_LOG_DIRS": "/vol/a b", "KAFKA_SSL_KEYSTORE_FILENAME": "server.pem",
		"KAFKA_ADVERTISED_LISTENERS": "A://[::1]:1,B://b:2", "KAFKA_SUPER_USERS": "User:a;User:o'neil", "KAFKA_LISTENER_NAME_A_SSL_CLIENT_AUTH": "none",
		"KAFKA_OPTS": "-Da=b -Djava.security.auth.login.config=/jaas", "KAFKA_SASL_JAAS_CONFIG": plainModule + `user_a="hush #1" user_b='$x';`,
	}
	for _, s := range properties.OfBrokers().Rows {
		if name := variableOf(s.Name); values[name] == "" {
			values[name] = strings.NewReplacer(properties.Null, "x").Replace(s.Default)
		}
	}
	for name, value := range values {
		want, err := readVariables([]string{name + "=" + value})
		require.NoError(t, err, name)
		forms := []string{`N="V"`, `N='V'`, `N=“V”`, "N=\"V\"\r", `N = "V" `, `N="V" # a "comment"`, "\ufeffN=V", "export N=V", "N=V\u00a0"}
		if key := keyOf(name); !isPath(key) && !mayHaveAnyText(key) {
			forms = append(forms, "N=V # comment")
		}
		for _, form := range forms {
			line := strings.NewReplacer("N", name, "V", value).Replace(form)
			got, err := readVariables([]string{line})
			require.NoError(t, err, line)
			require.Equal(t, want, got, line)
		}
	}
}

func TestAnAmbiguousValueIsRefused(t *testing.T) {
	for line, want := range map[string]string{
		`KAFKA_LOG_DIRS="/hush`:                       "stray quote",
		`KAFKA_LOG_DIRS=/hush'`:                       "stray quote",
		`KAFKA_LOG_DIRS="/hush","/b"`:                 "stray quote",
		`KAFKA_LOG_DIRS=["/hush"]`:                    "stray quote",
		`KAFKA_LOG_DIRS="'/hush'"`:                    "stray quote",
		`KAFKA_SUPER_USERS="User:hush";"User:b"`:      "stray quote",
		`CLUSTER_ID=hush"`:                            "stray quote",
		`KAFKA_LOG_DIRS=/hush # the volume`:           "has a # after its path",
		`KAFKA_LOG_DIRS=${hush}/data`:                 "nothing has expanded",
		`KAFKA_LOG_DIRS="$hush/data"`:                 "nothing has expanded",
		`KAFKA_LOG_DIRS=~/hush`:                       "nothing has expanded",
		`CLUSTER_ID=$(hush random-uuid)`:              "nothing has expanded",
		`KAFKA_SASL_JAAS_CONFIG="hush.Login required`: "no closing quote",
	} {
		w := environment(line)
		_, err := w.configure(nil)
		name, _, _ := strings.Cut(line, "=")
		require.Regexp(t, name+" .*"+want, w.printed(t, err))
	}
	require.Equal(t, "/a #1/$b", environment(`KAFKA_LOG_DIRS='/a #1/$b'`).accepted(t).Path)

	require.Zero(t, environment("KAFKA_LOG_CLEANUP_POLICY= # the default").accepted(t).Dir.Log.CleanupPolicy)

	w := environment("kafka_log_dirs=/hush", `"KAFKA_NUM_PARTITIONS=2"`, "- KAFKA_NODE_ID=1", "kafka_home=/opt", `KAFKA_HEAP_OPTS="-Xmx1g`)
	w.accepted(t)
	require.Regexp(t, `no effect here: .*KAFKA_NUM_PARTITIONS.*, - KAFKA_NODE_ID, KAFKA_HEAP_OPTS, kafka_log_dirs\n`, w.stderr.String())
}

func TestDataUnderAQuotedPathIsNotLeftBehind(t *testing.T) {
	quoted := `"/vol"`
	if runtime.GOOS == "windows" { // a name cannot have double quotes there
		quoted = `'/vol'`
	}
	t.Chdir(t.TempDir())
	require.Equal(t, "/vol", environment("KAFKA_LOG_DIRS="+quoted).accepted(t).Path)
	require.NoError(t, os.MkdirAll(quoted, 0o755))
	_, err := environment("KAFKA_LOG_DIRS=" + quoted).configure(nil)
	require.ErrorContains(t, err, "move the data to /vol")
}
