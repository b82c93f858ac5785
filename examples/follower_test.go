package examples

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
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

func freeAddress(t *testing.T) string {
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, free.Close())
	return free.Addr().String()
}

// stops checks that the follower ends, and keeps its records.
func (p program) stops(follower *role, has []string) {
	timer := time.AfterFunc(time.Minute, func() { _ = follower.cmd.Process.Kill() })
	defer timer.Stop()
	require.Error(p.t, follower.cmd.Wait())
	require.Contains(p.t, follower.stderr.String(), "the leader has lost records that the follower has")
	require.Equal(p.t, has, p.records("follower-0"))
}

// remedy runs the commands of the manual, and checks that both roles go on with all records.
func (p program) remedy(address string, has []string) {
	page, err := os.ReadFile("../docs/library/replication.md")
	require.NoError(p.t, err)
	_, commands, _ := strings.Cut(string(page), "start both again.\n\n```sh\n")
	commands, _, _ = strings.Cut(commands, "```")
	for line := range strings.Lines(commands) {
		words := strings.Fields(line)
		from, to := filepath.Join(p.dir, words[len(words)-2]), filepath.Join(p.dir, words[len(words)-1])
		require.NoError(p.t, map[string]func() error{ // not every system has a shell
			"mv": func() error { return os.Rename(from, to) },
			"cp": func() error { return os.CopyFS(to, os.DirFS(from)) },
			"rm": func() error { return os.RemoveAll(to) },
		}[words[0]]())
	}
	for _, line := range []string{"k after the remedy", "k after a restart"} {
		leader, follower := p.start("lead", address), p.start("follow", address)
		leader.send(p.t, line)
		leader.kill()
		follower.kill()
		has = append(has, line)
		require.Equal(p.t, has, p.records("leader-0"))
		require.Equal(p.t, has, p.records("follower-0"))
	}
}

func TestFollowerKeepsWhatTheLeaderHasLost(t *testing.T) {
	built := build(t, "follower")
	for name, c := range map[string]struct {
		lost                         []int64 // segments
		damaged, retained, recovered bool
	}{
		"all segments":                   {lost: []int64{0, 1, 2, 3}},
		"the first segment":              {lost: []int64{0}},
		"a segment in the middle":        {lost: []int64{1}},
		"the last segments":              {lost: []int64{2, 3}},
		"a damaged batch":                {damaged: true},
		"a damaged batch, and recover":   {damaged: true, recovered: true},
		"the first segment, and recover": {lost: []int64{0}, recovered: true},
		"nothing but retention":          {retained: true},
	} {
		t.Run(name, func(t *testing.T) {
			p, address := program{t, built.binary, t.TempDir()}, freeAddress(t)
			dir, has := filepath.Join(p.dir, "leader-0"), []string{"a 1", "b 2", "c 3"}
			change := func(do func(*seglog.Log) error) {
				l, err := seglog.Open(dir, seglog.Options{Replicated: true, ManualEpochs: true})
				require.NoError(t, err)
				require.NoError(t, errors.Join(do(l), l.Close()))
			}
			follower := p.start("follow", address) // it outlasts each leader
			for _, line := range has {
				p.finish(line+"\n", "lead", address)
				change(func(l *seglog.Log) error { _, err := l.Roll(); return err })
			}
			for _, base := range c.lost {
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, base, ".log")))
			}
			if c.retained {
				change(func(l *seglog.Log) error { return l.DeleteBefore(1) })
			}
			if file := testkit.SegmentFile(dir, 1, ".log"); c.damaged {
				require.NoError(t, os.WriteFile(file, bytes.Replace(testkit.ReadFile(t, file), []byte("b\x022"), []byte("b\x029"), 1), 0o644))
			}
			if c.recovered {
				_, err := seglog.Recover(t.Context(), dir, dir+".new", seglog.RecoverOptions{})
				require.NoError(t, errors.Join(err, os.RemoveAll(dir), os.Rename(dir+".new", dir)))
			}
			_, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
			leader := p.start("lead", address)
			if c.retained {
				leader.send(t, "d 4")
				leader.send(t, "e 5")
				require.Equal(t, []string{"b 2", "c 3", "d 4", "e 5"}, p.records("follower-0"))
				return
			}
			p.stops(follower, has)
			p.stops(p.start("follow", address), has)
			// A part of the remedy must do no harm.
			requests := filepath.Join(p.dir, "follower-requests")
			require.NoError(t, os.Rename(requests, requests+".away"))
			p.stops(p.start("follow", address), has)
			require.NoError(t, errors.Join(os.RemoveAll(requests), os.Rename(requests+".away", requests)))
			leader.kill()
			p.remedy(address, has)
		})
	}
}

func TestFollowerSurvivesKillsErasuresAndAnOlderLeader(t *testing.T) {
	p := build(t, "follower")
	address := freeAddress(t)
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
	has := p.records("follower-0")
	require.Contains(t, has, "k only on the follower")
	leader = p.start("lead", address)
	p.stops(follower, has)
	leader.kill()
	p.remedy(address, has)
}
