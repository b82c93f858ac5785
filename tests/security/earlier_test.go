package security_test

import (
	"crypto/pbkdf2"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestNewRefusesToEndTheAccessControlUnasked(t *testing.T) {
	path := t.TempDir()
	serve := func(opts server.Options) error {
		dir, err := seglog.OpenDir(path, seglog.DirOptions{})
		require.NoError(t, err)
		srv, err := server.New(dir, opts)
		if err == nil {
			err = srv.Shutdown(t.Context())
		}
		return errors.Join(err, dir.Close())
	}
	users := server.Security{Users: access.InMemory()}
	require.NoError(t, serve(server.Options{Security: users, IgnoreEarlierUsers: true}))
	require.NoError(t, serve(server.Options{}))
	for range 2 {
		require.NoError(t, serve(server.Options{Security: users}))
		require.NoError(t, serve(server.Options{IgnoreEarlierUsers: true}))
		err := serve(server.Options{})
		require.ErrorIs(t, err, seglog.ErrOption)
		require.ErrorContains(t, err, "was served with them")
	}
}

func TestAlteringOneMechanismEndsThePasswordOfSetPassword(t *testing.T) {
	mechanisms := map[int8]access.Mechanism{1: access.ScramSHA256, 2: access.ScramSHA512}
	for n, m := range mechanisms {
		b := start(t, server.Options{})
		l := b.pipes(sasl)
		admin := l.dial().as("admin")
		set := func(n int8, text string) {
			h, salt := mechanisms[n].Hash(), []byte("3x8mq0v7c1kz5w2j9d4hb6nfya") // as Kafka's tools make it
			salted, err := pbkdf2.Key(h, text, salt, 4096, h().Size())
			require.NoError(t, err)
			requireEqual(t, 0, ask(admin, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				{Name: "alice", Mechanism: n, Iterations: 4096, Salt: salt, SaltedPassword: salted}}}).Results[0].ErrorCode)
		}
		remove := func() {
			requireEqual(t, 0, ask(admin, &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				{Name: "alice", Mechanism: n}}}).Results[0].ErrorCode)
		}
		works := func(text string) bool {
			code, _, _ := l.dial().scram("alice", text)
			return code == 0 || l.dial().plain("alice", text).ErrorCode == 0
		}

		set(n, "new")
		require.False(t, works(password), m)
		require.True(t, works("new"), m)

		set(3-n, "other") // as in Kafka, what its tools have set is separate for each mechanism
		require.True(t, works("new"), m)
		remove()
		require.True(t, works("other"), m)

		b.change(func(p *access.Policy) { require.NoError(t, p.SetPassword("alice", password)) })
		remove()
		require.False(t, works(password), m)
	}
}
