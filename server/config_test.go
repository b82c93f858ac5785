package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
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
	is(t, server.Options{Partitions: 6, NoAutoCreate: true, Groups: offsetslog.Options{Retention: 3 * time.Minute}}, config.Server)
	is(t, "data", config.Path)
	is(t, 2*time.Hour, config.Dir.Log.RetentionTime)
	is(t, []seglog.UnknownPropertyError{{Key: "num.io.threads"}}, config.Ignored)

	for key, value := range map[string]string{
		"listeners": "SASL_SSL://:9092", "ssl.keystore.type": "JKS", "super.users": "admin", "sasl.enabled.mechanisms": "GSSAPI",
		"ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/", "max.connections": "0", "advertised.listeners": "OTHER://a:1", "log.dirs": "a,b", "num.partitions": "0",
		"delete.topic.enable": "no", "log.retention.hours": "week", "authorizer.class.name": "Acls",
	} {
		_, err := server.ConfigFromProperties(map[string]string{key: value})
		require.ErrorContains(t, err, key)
	}
}
