//go:build unix

package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// workspace is the directory with the saved round, the output of the jobs and the checkouts that they run in.
// Several calls may use it at the same time.
type workspace struct {
	dir      string
	checkout string // of this call; see claimCheckout
}

// openWorkspace creates dir. By default each repository has its own in the user's cache, where neither
// "git clean" nor the tests that walk the repository see it.
func openWorkspace(dir string) (workspace, error) {
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return workspace{}, err
		}
		repository, err := os.Getwd()
		if err != nil {
			return workspace{}, err
		}
		dir = filepath.Join(cache, fmt.Sprintf("seglog-long-%.4x", sha256.Sum256([]byte(repository))))
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return workspace{}, err
	}
	return workspace{dir: dir}, os.MkdirAll(dir, 0o755)
}

func (w workspace) path(name string) string { return filepath.Join(w.dir, name) }
func (w workspace) state() string           { return w.path("round.json") }
func (w workspace) log(j job) string        { return w.path(j.Name + ".log") }
func (w workspace) failureLog(j job) string { return w.path(j.Name + ".failed.log") }

// lock holds an flock on the name until the file is closed. With the flag LOCK_NB it may return EWOULDBLOCK.
func (w workspace) lock(name string, flags int) (*os.File, error) {
	f, err := os.Create(w.path(name + ".lock"))
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|flags); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return f, nil
}

// claimCheckout locks the first checkout that no other call is using. Go's build cache depends on the path.
func (w *workspace) claimCheckout() (*os.File, error) {
	name := "round-checkout"
	for next := 2; ; next++ {
		lock, err := w.lock(name, syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			w.checkout = w.path(name)
			return lock, err
		}
		name = fmt.Sprint("round-checkout-", next)
	}
}

// update changes the saved round, and returns it.
func (w workspace) update(change func(*round) error) (*round, error) {
	lock, err := w.lock("round.json", 0)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	r, err := w.load()
	if err != nil {
		return nil, err
	}
	if err := change(r); err != nil {
		return nil, err
	}
	return r, w.save(r)
}

func (w workspace) load() (*round, error) {
	r := &round{Results: map[string]result{}}
	text, err := os.ReadFile(w.state())
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s is damaged; remove it to start again: %w", w.state(), err)
	}
	return r, nil
}

func (w workspace) save(r *round) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	temp := w.state() + ".tmp"
	if err := os.WriteFile(temp, text, 0o644); err != nil {
		return err
	}
	return os.Rename(temp, w.state())
}

// checkOut makes the checkout a clean copy of a commit. It keeps ignored files, such as downloaded servers.
func (w workspace) checkOut(commit string) error {
	repository, err := os.Getwd()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(w.checkout, 0o755); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"init"},
		{"fetch", repository, commit},
		{"checkout", "--force", "--detach", commit},
		{"clean", "--force", "-d"},
	} {
		if _, err := output(w.checkout, "git", args...); err != nil {
			return err
		}
	}
	return nil
}

// supervised runs a job, and ends its process group when descriptor 3 is closed at the other end.
// So no test outlives this program, even after a SIGKILL.
const supervised = `{ read -r -u 3; kill 0; } & exec bash .ci/run "$0" 3<&-`

// runJob reports whether the job has passed. An error means that it could not run.
func (w workspace) runJob(r *round, j job) (bool, error) {
	if err := w.checkOut(r.Commit); err != nil {
		return false, err
	}
	log, err := os.Create(w.log(j))
	if err != nil {
		return false, err
	}
	defer log.Close()
	reader, writer, err := os.Pipe()
	if err != nil {
		return false, err
	}
	defer reader.Close()
	defer writer.Close()

	cmd := exec.Command("bash", "-c", supervised, j.Name)
	cmd.Dir = w.checkout
	cmd.Env = append(cmd.Environ(), fmt.Sprint("SEGLOG_SEED=", r.Seed))
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.ExtraFiles = []*os.File{reader}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return false, os.Rename(w.log(j), w.failureLog(j))
	}
	return err == nil, err
}

// listJobs returns the jobs that a round needs, by the table of the checkout in dir.
func listJobs(dir string) ([]job, error) {
	text, err := output(dir, "bash", ".ci/list", "gate", "nice", "long")
	if err != nil {
		return nil, err
	}
	var jobs []job
	for line := range strings.Lines(text) {
		var j job
		var kind string
		if _, err := fmt.Sscan(line, &j.Name, &kind, &j.Minutes); err != nil {
			return nil, fmt.Errorf(".ci/list printed %q: %w", line, err)
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}

func resolve(revision string) (string, error) {
	return output(".", "git", "rev-parse", "--verify", "--end-of-options", revision+"^{commit}")
}

func output(dir, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s", cmd, err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(stdout)), nil
}
