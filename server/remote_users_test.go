package server_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestChangesOfUsersWaitForTheStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users, err := access.Create(filepath.Join(dir, "users.json"))
	require.NoError(t, err)
	s := serveShipped(t, dir, simstore.New(), briefOutage, func(o *server.Options) {
		o.Security = server.Security{Users: users, SuperUsers: []string{access.Anonymous}}
	})
	usersIn := func(dir string) string {
		data, _ := os.ReadFile(filepath.Join(dir, "users.json")) // it is absent at first
		return string(data)
	}
	for i, change := range []func() int16{
		func() int16 {
			return ask(s.client, &kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Principal: "User:shop", Host: "*", Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeAllow,
			}}}).Results[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{{
				ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
				Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
			}}}).Results[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
				Name: "shop", Mechanism: 1, Iterations: 4096, Salt: make([]byte, 16), SaltedPassword: make([]byte, 32),
			}}}).Results[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: kmsg.StringPtr("shop")}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1000}},
			}}}).Entries[0].ErrorCode
		},
	} {
		before := usersIn(dir)
		s.away.Store(true)
		require.Equal(t, []int16{7, 7}, []int16{change(), change()}, "change %d", i)
		s.away.Store(false)
		require.Zero(t, retried(t, change))
		restored := t.TempDir()
		_, err := seglog.RestoreFrom(t.Context(), s.store.Clone().Client(), restored, seglog.RestoreFromOptions{})
		require.NoError(t, err)
		require.NotEqual(t, before, usersIn(dir))
		require.Equal(t, usersIn(dir), usersIn(restored))
	}
}

func TestATopicThatMetadataCreatesWaitsForTheStore(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	req := &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true}
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("new")}}
	is(t, 0, ask(s.client, req).Topics[0].ErrorCode)
	require.Contains(t, s.successor(t).dir.Topics(), "new")
}
