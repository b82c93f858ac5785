package access_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
)

const read, write, topic = kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic

func grant(s *access.Store, acls ...access.ACL) error {
	return s.Update(func(p *access.Policy) error { p.Grant(acls...); return nil })
}

func TestDecide(t *testing.T) {
	deny := func(host string, a access.ACL) access.ACL {
		a.Host, a.Permission = host, kmsg.ACLPermissionTypeDeny
		return a
	}
	s := access.InMemory()
	require.NoError(t, grant(s,
		access.Allow("a", read, topic, "orders*"), access.Allow("b", write, topic, "orders"), deny("*", access.Allow("b", write, topic, "o*")),
		deny("*", access.Allow("*", read, topic, "orders-vip")),
		deny("10.0.0.0/8", access.Allow("a", read, topic, "o*")), deny("0:0:0:0:0:0:0:1", access.Allow("a", read, topic, "o*"))))
	p := s.Policy()
	for _, c := range []struct {
		user, host string
		op         kmsg.ACLOperation
		name       string
		want       access.Verdict
	}{
		{"a", "127.0.0.1", read, "orders", access.Allowed},
		{"a", "127.0.0.1", read, "orders-vip2", access.Allowed},
		{"a", "127.0.0.1", read, "orders-vip", access.Denied},
		{"a", "127.0.0.1", kmsg.ACLOperationDescribe, "orders-vip", access.Allowed},
		{"a", "127.0.0.1", write, "orders", access.NotAllowed},
		{"a", "127.0.0.1", read, "order", access.NotAllowed},
		{"A", "127.0.0.1", read, "orders", access.NotAllowed},
		{"a", "127.0.0.1", read, "*", access.NoACL},
		{"a", "::ffff:10.1.2.3", read, "orders", access.Denied},
		{"a", "::1%lo", read, "orders", access.Denied},
	} {
		client := access.Client{User: c.user, Host: netip.MustParseAddr(c.host)}
		assert.Equal(t, c.want, p.Decide(client, c.op, topic, c.name), "%v", c)
		assert.Equal(t, access.NoACL, p.Decide(client, c.op, kmsg.ACLResourceTypeGroup, c.name))
		assert.Zero(t, testing.AllocsPerRun(10, func() { p.Decide(client, c.op, topic, c.name) }))
	}
	assert.True(t, p.AllowsSome(access.Client{User: "a"}, read, topic))
	assert.False(t, p.AllowsSome(access.Client{User: "b"}, write, topic))
	require.ErrorIs(t, grant(s, deny("a-host-name", access.Allow("a", read, topic, "x"))), access.ErrInvalid)
	require.Same(t, p, s.Policy())
}

func TestWritersLoseNoChange(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.json")
	var all sync.WaitGroup
	for i := range 4 {
		s, err := access.Create(path)
		require.NoError(t, err)
		all.Go(func() { assert.NoError(t, grant(s, access.Allow(fmt.Sprint(i), read, topic, "t"))) })
	}
	all.Wait()
	s, err := access.Open(path)
	require.NoError(t, err)
	require.Equal(t, []string{"0", "1", "2", "3"}, s.Policy().Names())
	if info, _ := os.Stat(path); runtime.GOOS != "windows" {
		require.EqualValues(t, 0o600, info.Mode())
	}
	require.NoError(t, os.Remove(path))
	require.ErrorIs(t, grant(s), os.ErrNotExist)
}

func TestFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.json")
	for text, want := range map[string]string{
		"\ufeff{\r\n\"version\": 1}\r\n": "",
		``:                               "empty",
		"{\"version\": 1, \"users\": {\"b\xfcro\": {}}}": "not UTF-8",
		`null`:                      "version 0",
		`shop:secret`:               "want the JSON",
		`{"version": 2, "new": 1}`:  "version 2",
		`{"version": 1, "acl": []}`: "unknown field",
		`{"version": 1} {}`:         "text follows",
		`{"version": 1, "acls": [{"principal": "shop"}]}`:                        "ACL 1: invalid principal",
		`{"version": 1, "users": {"a": {"credentials": {"SCRAM-SHA-256": {}}}}}`: "iterations",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		if _, err := access.Create(path); want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}
