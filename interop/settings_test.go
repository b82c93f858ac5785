package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/server"
)

var settingTables = map[string]*properties.Table{"topic": properties.OfTopics(), "broker": properties.OfBrokers()}

// otherDefaults are the broker settings whose default is not Kafka's. docs/reference/settings.md has ours.
var otherDefaults = []string{
	// One broker that needs no settings.
	"node.id", "broker.id", "log.dir", "listeners", "group.initial.rebalance.delay.ms", "transaction.abort.timed.out.transaction.cleanup.interval.ms",
	"offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr",
	// Limits that are on by default.
	"max.connections", "max.connections.per.ip", "queued.max.request.bytes", "group.max.size",
	// Kafka's defaults are not supported.
	"sasl.enabled.mechanisms", "ssl.keystore.type", "ssl.truststore.type",
}

func TestTheTableOfSettingsHasKafkasDefinitions(t *testing.T) {
	res := RunJava(t, "", "KafkaSettings")
	require.Zero(t, res.Exit, res.Stderr)
	defined := map[*properties.Setting]bool{}
	for line := range strings.Lines(res.Stdout) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		scope, key, kind, internal, value := fields[0], fields[1], fields[2], fields[3], fields[4]
		s := settingTables[scope].Get(key)
		if s == nil {
			assert.Equal(t, "broker", scope, "Kafka's topics have %s", key)
			continue
		}
		defined[s] = true
		assert.Equal(t, kind, strings.ToUpper(s.Type.String()), key)
		assert.Equal(t, internal, fmt.Sprint(s.Origin == properties.Internal), "%s is internal", key)
		ours := strings.ReplaceAll(s.Default, properties.Null, "null")
		assert.Equal(t, slices.Contains(otherDefaults, key), ours != value, "the default of %s is %q, and Kafka's %q", key, ours, value)
	}
	for _, table := range settingTables {
		for _, s := range table.Rows {
			if s.Origin != properties.Kafka44 && s.Origin != properties.Internal {
				assert.Equal(t, s.Origin == properties.Kafka, defined[s], "Kafka defines %s", s.Name)
			}
		}
	}
}

// probesOf returns values at and beside the bounds that a setting may have.
func probesOf(s *properties.Setting) []string {
	switch s.Type {
	case properties.Boolean:
		return []string{"true", " FALSE ", "1", ""}
	case properties.Double:
		return []string{"-1", "0", "1e-9", ".5", "0.5d", "1", "1.5", "Infinity", "x", ""}
	case properties.Int, properties.Long, properties.Short:
		return strings.Split("-9223372036854775808,-2147483648,-131073,-131072,-3,-2,-1,0,1,2,3,4,+9,010,17,18,22,23,1024,32768,"+
			"1048575,1048576,2147483647,2147483648,9223372036854775807,9223372036854775808,1.0,x,", ",")
	}
	if s.Choices != nil {
		return append([]string{"", "x", strings.ToUpper(s.Choices[0]), s.Choices[0] + " , " + s.Choices[1], s.Choices[0] + "," + s.Choices[0]}, s.Choices...)
	}
	return map[string][]string{
		"ssl.keystore.type": {"JKS"}, "ssl.truststore.type": {"PKCS12"}, "ssl.client.auth": {"none", "required", "x"}, "super.users": {"admin"},
		"ssl.principal.mapping.rules": {"RULE:^CN=(.*)$/$1/"}, "sasl.enabled.mechanisms": {"GSSAPI", "OAUTHBEARER,PLAIN"}, "log.dirs": {"a,b"},
		"max.connections.per.ip.overrides": {"127.0.0.1:5", "127.0.0.1 : 0, localhost:7", "x"}, "authorizer.class.name": {""},
		"listener.security.protocol.map": {"PLAINTEXT : PLAINTEXT, CONTROLLER:PLAINTEXT"},
	}[s.Name]
}

// startsWith opens a directory and a server with one setting.
func startsWith(path, key, value string) error {
	config, err := server.ConfigFromProperties(map[string]string{key: value})
	if err != nil {
		return err
	}
	defer os.RemoveAll(path)
	config.Server.Sync = seglog.SyncNever
	dir, err := seglog.OpenDir(path, config.Dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	srv, err := server.New(dir, config.Server)
	if err != nil {
		return err
	}
	return srv.Shutdown(context.Background())
}

// probes returns lines of a scope, a key and a value.
func probes() (all []string) {
	for scope, table := range settingTables {
		for _, s := range table.Rows {
			if s.Origin == properties.Kafka || s.Origin == properties.Internal {
				for _, value := range probesOf(s) {
					all = append(all, scope+"\t"+s.Name+"\t"+value)
				}
			}
		}
	}
	return all
}

// askKafka returns "true" for each probe that Kafka accepts.
func askKafka(t *testing.T, probes []string) []string {
	path := filepath.Join(t.TempDir(), "probes")
	require.NoError(t, os.WriteFile(path, []byte(strings.Join(probes, "\n")+"\n"), 0o644))
	res := RunJava(t, "", "KafkaSettings", path)
	require.Zero(t, res.Exit, res.Stderr)
	verdicts := strings.Fields(res.Stdout)
	require.Len(t, verdicts, len(probes))
	require.Greater(t, strings.Count(res.Stdout, "true"), len(probes)/3)
	return verdicts
}

func TestKafkaAcceptsEveryValueThatAHandOverWrites(t *testing.T) {
	var written []string
	for _, probe := range probes() {
		fields := strings.Split(probe, "\t")
		scope, given := fields[0], map[string]string{fields[1]: fields[2]}
		if _, err := server.ConfigFromProperties(given); scope == "broker" && err != nil {
			continue
		}
		// The command sets the node's id itself, and the bounds for the settings of groups. TestHandOver checks those.
		if fields[1] == "broker.id" || strings.HasPrefix(fields[1], "group.consumer.") || strings.HasPrefix(fields[1], "group.share.") {
			continue
		}
		accepted, _ := settingTables[scope].ForKafka(given)
		for key, value := range accepted {
			written = append(written, scope+"\t"+key+"\t"+value)
		}
	}
	var refused []string
	for i, verdict := range askKafka(t, written) {
		if verdict != "true" {
			refused = append(refused, written[i])
		}
	}
	require.Empty(t, strings.Join(slices.Sorted(slices.Values(refused)), "\n"))
}

func TestEveryValueThatKafkaAcceptsIsAccepted(t *testing.T) {
	probes := probes()
	verdicts := askKafka(t, probes)
	data := filepath.Join(t.TempDir(), "data")
	for i, probe := range probes {
		fields := strings.Split(probe, "\t")
		key, value, kafkas := fields[1], fields[2], verdicts[i] == "true"
		if fields[0] == "broker" {
			if kafkas {
				assert.NoError(t, startsWith(data, key, value), probe)
			}
			continue
		}
		_, err := seglog.OptionsFromProperties(seglog.Options{}, map[string]string{key: value})
		n, notWhole := strconv.ParseInt(value, 10, 32)
		switch {
		case strings.HasSuffix(key, "segment.bytes") && notWhole == nil: // small segments are allowed
			assert.Equal(t, n >= 14, err == nil, probe)
		default:
			assert.Equal(t, kafkas, err == nil, probe)
		}
	}
}
