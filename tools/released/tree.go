package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/semver"
)

var (
	// ofTheRelease matches the files that come from the release: tests, their helpers and data, and the example programs.
	ofTheRelease = regexp.MustCompile(`_test\.go$|(^|/)testdata/|^internal/testkit/|^tests/|^examples/.*\.go$`)
	// notUserTests matches the packages that test internal parts or the repository, or need more than Go.
	notUserTests = regexp.MustCompile(`(^|/)(internal|testdata)/|^(bench|interop|packages|tools|tests/repo|examples/sqlconsumer)(/|$)`)
)

// helpers has the packages that tests share.
const helpers = "internal/testkit"

// commandTests has the end-to-end tests of logtool.
const commandTests = "cmd/logtool/internal/cli"

// adapters has Go files that supply internal names which have moved, and which only the tests of releases use. Each
// joins the package that its path names, below a directory that is named for the last release that needs it. Later
// releases do not get it, because Go would compile all that imports the package again.
const adapters = ".ci/adapters/"

// combine fills the directory `tree` with the tests of a commit and all other files of the working tree. It returns
// the packages to test.
func combine(root, version, commit, tree string) (packages []string, _ error) {
	if err := os.RemoveAll(tree); err != nil {
		return nil, err
	}
	if err := copyProduct(root, version, tree); err != nil {
		return nil, err
	}
	data, err := git(root, "archive", commit)
	if err != nil {
		return nil, err
	}
	archive := tar.NewReader(bytes.NewReader(data))
	for {
		h, err := archive.Next()
		if err == io.EOF {
			slices.Sort(packages)
			return slices.Compact(packages), nil
		}
		if err != nil {
			return nil, err
		}
		if h.Typeflag != tar.TypeReg || !ofTheRelease.MatchString(h.Name) {
			continue
		}
		content, err := io.ReadAll(archive)
		if err != nil {
			return nil, err
		}
		if err := write(filepath.Join(tree, h.Name), content, h.FileInfo().Mode()); err != nil {
			return nil, err
		}
		dir := path.Dir(h.Name)
		if strings.HasSuffix(h.Name, "_test.go") && (dir == commandTests || !notUserTests.MatchString(dir)) {
			packages = append(packages, dir)
		}
	}
}

func copyProduct(root, version, tree string) error {
	names, err := git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(string(names), "\x00") {
		if name == "" || ofTheRelease.MatchString(name) {
			continue
		}
		target := name
		if rest, ok := strings.CutPrefix(name, adapters); ok {
			var last string
			last, target, _ = strings.Cut(rest, "/")
			if !semver.IsValid("v" + last) {
				return fmt.Errorf("%s is not below a directory that is named for a version", name)
			}
			if semver.Compare("v"+version, "v"+last) > 0 {
				continue
			}
		}
		info, err := os.Stat(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) { // the deletion is not committed yet
			continue
		}
		if err != nil {
			return err
		}
		content, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return err
		}
		if err := write(filepath.Join(tree, target), content, info.Mode()); err != nil {
			return err
		}
	}
	return nil
}

func write(name string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, content, mode.Perm())
}

func git(root string, args ...string) ([]byte, error) {
	cmd := exec.Command("git", args...)
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	return out, nil
}
