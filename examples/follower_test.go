package examples

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// role is a running leader or follower.
type role struct {
	cmd    *exec.Cmd
	in     io.Writer
	out    *bufio.Scanner
	stderr bytes.Buffer
}

func (p program) start(args ...string) *role {
	r := &role{cmd: exec.CommandContext(p.t.Context(), p.binary, args...)}
	r.cmd.Dir, r.cmd.Stderr = p.dir, &r.stderr
	r.in, _ = r.cmd.StdinPipe()
	out, _ := r.cmd.StdoutPipe()
	r.out = bufio.NewScanner(out)
	require.NoError(p.t, r.cmd.Start())
	p.t.Cleanup(r.kill)
	return r
}

func (r *role) kill() {
	_ = r.cmd.Process.Kill()
	_ = r.cmd.Wait()
}

// await returns when the leader has acknowledged a line.
func (r *role) await(t *testing.T, line string) {
	for r.out.Scan() {
		if r.out.Text() == "ok "+line {
			return
		}
	}
	r.kill()
	require.Fail(t, "the leader has ended", r.stderr.String())
}

func (r *role) send(t *testing.T, line string) {
	fmt.Fprintln(r.in, line)
	r.await(t, line)
}

func (p program) records(name string) (all []string) {
	l, err := seglog.Open(filepath.Join(p.dir, name), seglog.Options{ReadOnly: true})
	require.NoError(p.t, err)
	for r, err := range l.Records(p.t.Context(), seglog.FromStart, nil) {
		require.NoError(p.t, err)
		all = append(all, fmt.Sprintf("%s %s", r.Key, r.Value))
	}
	require.NoError(p.t, l.Close())
	return all
}

func TestFollowerSurvivesKillsErasuresAndAnOlderLeader(t *testing.T) {
	p := build(t, "follower")
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := free.Addr().String()
	require.NoError(t, free.Close())

	leader, follower := p.start("lead", address), p.start("follow", address)
	var acknowledged []string
	for round := range 2 * *kills {
		for i := range 100 {
			fmt.Fprintf(leader.in, "k %d.%d\n", round, i)
		}
		last := fmt.Sprintf("k %d.%d", round, moment(round)%100)
		leader.await(t, last)
		acknowledged = append(acknowledged, last)
		if round%2 == 0 {
			follower.kill()
			require.Subset(t, p.records("follower-0"), acknowledged)
			follower = p.start("follow", address)
		} else {
			leader.kill()
			leader = p.start("lead", address)
		}
	}
	leader.send(t, "secret 1")
	leader.send(t, "k last")
	require.Equal(t, p.records("leader-0"), p.records("follower-0"))
	require.Subset(t, p.records("follower-0"), acknowledged)

	leader.send(t, "erase secret")
	require.NoError(t, filepath.WalkDir(p.dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		require.False(t, bytes.Contains(content, []byte("secret")), path)
		return err
	}))
	require.Equal(t, p.records("leader-0"), p.records("follower-0"))

	// An older copy of the leader uses the same offsets, in the same epoch, for other records.
	leader.kill()
	dir := filepath.Join(p.dir, "leader-0")
	older := t.TempDir()
	require.NoError(t, os.CopyFS(older, os.DirFS(dir)))
	leader = p.start("lead", address)
	leader.send(t, "k only on the follower")
	leader.kill()
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.CopyFS(dir, os.DirFS(older)))
	l, err := seglog.Open(dir, seglog.Options{Replicated: true})
	require.NoError(t, err)
	for _, value := range []string{"other", "another"} {
		_, err := l.Append([]seglog.Record{{Key: []byte("k"), Value: []byte(value)}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	p.start("lead", address)
	require.Error(t, follower.cmd.Wait())
	require.Contains(t, follower.stderr.String(), "the leader has lost records that the follower has")
	require.Contains(t, p.records("follower-0"), "k only on the follower")
}
