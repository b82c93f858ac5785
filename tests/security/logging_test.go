package security_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestAnInvalidRequestIsLoggedWithItsClientAndReason(t *testing.T) {
	runWithSettings(t, "", func(t *testing.T, b *broker, l *pipes) {
		c := l.dial()
		send := func(client string, req kmsg.Request) {
			_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(client)).AppendRequest(nil, req, 1))
			require.NoError(t, err)
			_, err = c.receive(req)
			require.NoError(t, err)
		}
		badAcks, badBatch := produce(10), produce(10)
		badAcks.Acks = 7
		badBatch.Topics[0].Partitions[0].Records[70]++
		for range 50 {
			send("shop", badAcks)
		}
		require.Regexp(t, `^time=\S+ level=WARN msg="refused an invalid request" kind=Produce client=shop peer=\S+ user=ANONYMOUS code=21 reason="acks is 7.*"\n$`, b.logged())
		send("till\x1b", badAcks)
		require.Regexp(t, `client="till\\x1b" .* skipped_lines=49\n$`, b.logged())
		send("shop", badBatch)
		require.Regexp(t, `code=2 reason=".*crc`, b.logged())
		send("shop", &kmsg.JoinGroupRequest{Version: 2, Group: "g", SessionTimeoutMillis: 1, ProtocolType: "any", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}})
		require.Regexp(t, `kind=JoinGroup .* code=26`, b.logged())
		send("shop", fetch(99)) // out of range, which is routine
		require.Empty(t, b.logged())
		advanceClock(30 * time.Second)
		send("shop", badAcks)
		require.Contains(t, b.logged(), "code=21")
	})
}

func TestAFullDiskIsLoggedTwiceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		b := startOn(t, seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true, Log: seglog.Options{AheadBytes: -1}}, server.Options{})
		b.trustAnonymous()
		c := b.pipes(server.ListenerOptions{}).dial()
		disk.SetCapacity(1)
		defer disk.SetCapacity(1 << 40)
		for i := range 120 {
			requireEqual(t, 56, c.produce(100_000+i))
			advanceClock(time.Second)
		}
		requireEqual(t, 4, strings.Count(b.logged(), "a request failed"))
	})
}

func TestAnExpelledMemberIsLogged(t *testing.T) {
	runWithSettings(t, "", func(t *testing.T, b *broker, l *pipes) {
		requireEqual(t, 0, ask(l.dial(), &kmsg.JoinGroupRequest{Version: 2, Group: "billing", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 60_000,
			ProtocolType: "any", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}}).ErrorCode)
		advanceClock(2 * time.Minute)
		require.Regexp(t, `msg="expelled a member" group=billing member=\S+ .*reason="it did not ask`, b.logged())
	})
}

func TestThrottlingIsCounted(t *testing.T) {
	runWithSettings(t, "", func(t *testing.T, b *broker, l *pipes) {
		b.change(func(p *access.Policy) { p.Quotas[access.Everybody] = access.Quota{Produce: 100_000, Fetch: 50_000} })
		c := l.dial()
		requireEqual(t, 0, ask(c, produce(90_000)).ThrottleMillis)
		produced := ask(c, produce(100_000)).ThrottleMillis
		advanceClock(time.Second) // consumers get only synced records
		for kind, told := range map[kmsg.Key]int32{kmsg.Produce: produced, kmsg.Fetch: ask(c, fetch(0)).ThrottleMillis, kmsg.Metadata: 0} {
			responses, pauses := b.Throttled(kind)
			requireEqual(t, time.Duration(told)*time.Millisecond, pauses)
			requireEqual(t, kind != kmsg.Metadata, responses == 1)
		}
	})
}

func TestRepeatedFetchOfACorruptBatchReportsTheDamage(t *testing.T) {
	runWithSettings(t, "seglog.fetch.check.crcs=false", func(t *testing.T, b *broker, l *pipes) {
		c := l.dial()
		for range 3 {
			requireEqual(t, 0, c.produce(1000))
		}
		advanceClock(time.Second)
		f, err := os.OpenFile(testkit.SegmentFile(filepath.Join(b.dir.Path(), topicName+"-0"), 0, ".log"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte{1}, 1500)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		for _, offset := range []int64{0, 0, 1} {
			ask(c, fetch(offset))
			advanceClock(time.Second)
			require.Empty(t, b.dir.Damage())
		}
		ask(c, fetch(1))
		require.Len(t, b.dir.Damage(), 1)
		require.Contains(t, b.dir.Damage()[0].Problem, "offset 1")
	})
}

func TestReloadAppliesValidFilesAndRejectsInvalidOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock stands still, so only Reload can notice a change
		path := filepath.Join(t.TempDir(), "users.json")
		users, err := access.Create(path)
		require.NoError(t, err)
		old, next := pki.New(t), pki.New(t)
		cert := old.Issue("server", time.Hour)
		b := start(t, server.Options{Security: server.Security{Users: users}})
		l := b.pipes(server.ListenerOptions{SASL: true, TLSFiles: server.TLSFiles{Cert: cert}})
		l.dial().withTLS(old.Client(cert)).as("alice")
		synctest.Wait()

		other, err := access.Open(path)
		require.NoError(t, err)
		require.NoError(t, other.Update(func(p *access.Policy) error { return p.SetPassword("alice", "new") }))
		require.NoError(t, os.Rename(next.Issue("server", time.Hour), cert))
		client := next.Client(cert)
		require.NoError(t, b.Reload())
		requireEqual(t, 0, l.dial().withTLS(client).plain("alice", "new").ErrorCode)

		testkit.WriteFile(t, path, []byte("{"))
		testkit.WriteFile(t, cert, nil)
		for range 2 {
			require.ErrorContains(t, b.Reload(), "is not PEM")
			require.Regexp(t, `(?s)keeping the old users.*keeping the old certificates`, b.logged())
		}
		requireEqual(t, 0, l.dial().withTLS(client).plain("alice", "new").ErrorCode)
	})
}
