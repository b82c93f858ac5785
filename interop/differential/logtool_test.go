package differential_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/internal/testkit/brokerscript"
	"github.com/seglog/seglog/interop"
)

// runLogtoolScripts runs the scripts of logtool against Kafka, over TLS and SCRAM. They are here because
// this test has a broker with logins.
func runLogtoolScripts(t *testing.T, kafka broker) {
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.addr))
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	rights := kadm.NewACLs().Allow("User:" + brokerscript.User).AllowHosts().Operations(kadm.OpAll).
		Topics("*").Groups("*").TransactionalIDs("*").Clusters().ResourcePatternType(kadm.ACLPatternLiteral)
	created, err := admin.CreateACLs(t.Context(), rights)
	require.NoError(t, err)
	for _, acl := range created {
		require.NoError(t, acl.Err)
	}
	altered, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{
		{User: brokerscript.User, Password: brokerscript.Password, Mechanism: kadm.ScramSha256, Iterations: 4096},
	})
	require.NoError(t, err)
	require.NoError(t, altered.Error())
	interop.Await(t, "the broker knows the user", func() bool { // and so the rights, which came first
		users, err := admin.DescribeUserSCRAMs(t.Context(), brokerscript.User)
		return err == nil && users.Ok()
	})
	bin := t.TempDir()
	require.NoError(t, os.Symlink(interop.LogtoolPath(t), filepath.Join(bin, "logtool")))
	brokerscript.Run(t, brokerscript.Broker{Secure: kafka.secureAddr, CA: kafka.ca, Plain: kafka.addr, Bin: bin})
}
