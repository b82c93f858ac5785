package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
)

// served is a run of "logtool serve" beside the test.
type served struct {
	t      *testing.T
	addr   string
	cancel context.CancelFunc
	done   chan struct{}
	status int

	mu     sync.Mutex
	output bytes.Buffer // both streams
}

func (s *served) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.output.Write(b)
}

func (s *served) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.output.String()
}

// startServing returns when the server serves or has exited.
func startServing(t *testing.T, args ...string) *served { return launch(t, args...).awaitServing() }

func launch(t *testing.T, args ...string) *served {
	ctx, cancel := context.WithCancel(t.Context())
	s := &served{t: t, cancel: cancel, done: make(chan struct{})}
	env := app.System()
	env.Stdout, env.Stderr = s, s
	go func() {
		defer close(s.done)
		s.status = Run(ctx, env, append([]string{"serve", "--listen", "PLAINTEXT://127.0.0.1:0"}, args...))
	}()
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *served) awaitServing() *served {
	require.Eventually(s.t, func() bool {
		select {
		case <-s.done:
			return true
		default:
		}
		m := regexp.MustCompile(`serving .* on (\S+)\n`).FindStringSubmatch(s.text())
		if m != nil {
			s.addr = m[1]
		}
		return m != nil
	}, time.Minute, time.Millisecond)
	return s
}

func (s *served) stop() int {
	s.cancel()
	<-s.done
	return s.status
}

// produce writes a record to the topic "t" with acks=all, and returns the error code.
func (s *served) produce(value string) int16 {
	conn, err := net.Dial("tcp", s.addr)
	require.NoError(s.t, err)
	defer conn.Close()
	var b record.Builder
	b.Reset(record.BuilderOptions{})
	require.NoError(s.t, b.Append(record.Record{Value: []byte(value), Timestamp: time.Now().UnixMilli()}))
	batch, err := b.Build()
	require.NoError(s.t, err)
	create := &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("t")}}}
	produce := &kmsg.ProduceRequest{Version: 7, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}
	var body []byte
	for _, req := range []kmsg.Request{create, produce} {
		_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 0))
		require.NoError(s.t, err)
		var size int32
		require.NoError(s.t, binary.Read(conn, binary.BigEndian, &size))
		body = make([]byte, size)
		_, err = io.ReadFull(conn, body)
		require.NoError(s.t, err)
	}
	resp := kmsg.ProduceResponse{Version: produce.Version}
	require.NoError(s.t, resp.ReadFrom(body[4:]))
	return resp.Topics[0].Partitions[0].ErrorCode
}

func urlOfStore(t *testing.T, path string) string {
	store, err := remote.NewDirectory(path, nil)
	require.NoError(t, err)
	return store.String()
}

func TestServeRestoresAndTakesOver(t *testing.T) {
	url, first, second := newStore(t, t.TempDir()), filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
	old := startServing(t, first, "--remote", url, "--restore", "--sync", "remote")
	require.Zero(t, old.produce("acknowledged"))
	require.Contains(t, old.text(), "the store is empty")
	require.Contains(t, old.text(), "shipping to "+url+" before each acknowledgement\n")

	refused := startServing(t, second, "--remote", url)
	require.Equal(t, app.StatusUsage, refused.stop())
	require.Contains(t, refused.text(), "try: --restore to continue")
	require.Equal(t, app.StatusUsage, startServing(t, second, "--remote", url, "--restore", "--set", "num.partitions=x").stop())
	require.Zero(t, old.produce("still the writer"))

	next := startServing(t, second, "--remote", url, "--restore")
	require.Regexp(t, `restored the directory.* point=20\S+ partitions=\d+ size=`, next.text())
	require.EqualValues(t, 56, old.produce("too late"))
	<-old.done
	require.Equal(t, app.StatusFailed, old.status)
	require.Equal(t, 1, strings.Count(old.text(), "claimed it at"), old.text())
	require.Contains(t, old.text(), "another server has taken the remote store over")
	require.Zero(t, next.stop(), next.text())
	require.Equal(t, "acknowledged\nstill the writer\n", run(t, "cat", filepath.Join(second, "t-0")).stdout)

	stale := startServing(t, first, "--remote", url, "--restore")
	require.Equal(t, app.StatusUsage, stale.stop())
	require.Contains(t, stale.text(), "try: --restore with an empty DIR")
	require.Zero(t, startServing(t, second, "--remote", url, "--restore").stop())

	alone := startServing(t, second, "--without-remote", "--set", "remote.log.storage.system.enable=true")
	require.Zero(t, alone.stop())
	require.Contains(t, alone.text(), "remote.log.storage.system.enable=true has no effect")
}

func TestServeRestoresItsUsersAndSettings(t *testing.T) {
	url, data := newStore(t, t.TempDir()), t.TempDir()
	users, config := filepath.Join(data, "users.json"), filepath.Join(data, "server.properties")
	require.NoError(t, os.WriteFile(users, []byte(`{"version": 1}`), 0o600))
	require.NoError(t, os.WriteFile(config, []byte("num.partitions=3\n"), 0o600))
	for _, flags := range [][]string{{}, {"--config", config}, {"--users", users}} {
		s := startServing(t, append(flags, data, "--remote", url, "--restore")...)
		require.Zero(t, s.stop(), s.text())
		require.Contains(t, s.text(), "serving")
		require.FileExists(t, users)
		require.NoError(t, os.RemoveAll(data))
	}
}

func TestServeReportsAStopThatCannotShip(t *testing.T) {
	mount, data := filepath.Join(t.TempDir(), "mount"), t.TempDir()
	flags := []string{data, "--remote", urlOfStore(t, filepath.Join(mount, "store")), "--remote-interval", "1h"}
	require.Zero(t, startServing(t, flags...).stop())
	s := startServing(t, flags...)
	require.Eventually(t, func() bool { return os.Rename(mount, mount+".away") == nil }, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool { return os.RemoveAll(mount) == nil && os.WriteFile(mount, nil, 0o600) == nil }, time.Minute, time.Millisecond)
	require.Zero(t, s.produce("late"))
	require.Equal(t, app.StatusFailed, s.stop())
	require.Regexp(t, "(?s)have not reached the remote store.*try: keep ", s.text())
}

func TestServeRefusesWrongRemoteFlags(t *testing.T) {
	data, url := filepath.Join(t.TempDir(), "data"), urlOfStore(t, t.TempDir())
	for reason, args := range map[string][]string{
		"--restore needs --remote":         {data, "--restore"},
		"--sync remote needs --remote":     {data, "--sync", "remote"},
		"--remote-window needs --remote":   {data, "--remote-window", "1h"},
		"--remote-interval needs --remote": {data, "--remote-interval", "1s"},
		"--remote-timeout needs --remote":  {data, "--remote-timeout", "1s"},
		"--remote-min-interval is 6s":      {data, "--remote", url, "--remote-min-interval", "6s"},
		"--remote-timeout is 48h":          {data, "--remote", url, "--remote-timeout", "2d"},
		"--remote is empty":                {data, "--remote", ""},
		"want 1ms to 24h":                  {data, "--remote", url, "--remote-interval", "2d"},
		"want an age":                      {data, "--remote", url, "--remote-window", "0s"},
		"want file:///path":                {data, "--remote", "backup"},
		"--remote needs DIR":               {"--remote", url},
		"a directory outside of":           {data, "--restore", "--remote", urlOfStore(t, filepath.Join(data, "store"))},
	} {
		s := startServing(t, args...)
		require.Equal(t, app.StatusUsage, s.stop(), s.text())
		require.Contains(t, s.text(), reason)
		require.NoDirExists(t, data)
	}
}

func TestTheAdviceAfterARestoreDoesNoHarm(t *testing.T) {
	url := urlOfStore(t, t.TempDir())
	production := startServing(t, t.TempDir(), "--remote", url, "--sync", "remote", "--set", "log.retention.ms=-1")
	require.Zero(t, production.produce("first"))
	for _, flags := range [][]string{nil, {"--at", "now"}, {"--keep-remote"}} {
		copied := filepath.Join(t.TempDir(), "copy")
		restored := run(t, append([]string{"restore", url, copied}, flags...)...)
		require.Zero(t, restored.status, restored.stderr)
		require.Regexp(t, `--restore; that takes the store over`, restored.stderr)
		_, try, _ := strings.Cut(restored.stderr, "try: logtool ")
		if args := strings.Fields(strings.ReplaceAll(try, "'", "")); args[0] == "serve" {
			rehearsal := startServing(t, args[1:]...)
			require.Zero(t, rehearsal.produce("only in the copy"))
			require.Zero(t, rehearsal.stop())
			require.Contains(t, rehearsal.text(), "nothing is backed up")
			require.Regexp(t, `(?m)^t .* forever `, run(t, "top", copied).stdout)
		} else {
			require.Zero(t, run(t, args...).status)
		}
		require.Zero(t, production.produce("still the writer"))
	}
}
