package main

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const releasedTests = `package p

import (
	"os"
	"strings"
	"testing"
)

func upper() string { return strings.ToUpper(name) }

func TestName(t *testing.T) { _ = upper() }

func TestPanics(t *testing.T) { _ = make([]int, 8)[Default] }

func TestDefault(t *testing.T) {
	t.Run("seven", func(t *testing.T) {
		if Default != 7 {
			leftBehind = true
			t.Fail()
		}
	})
}

var leftBehind bool

func TestAfterDefault(t *testing.T) {
	if leftBehind {
		t.Fatal("it shares a process with a failed test")
	}
}

func TestFlaky(t *testing.T) {
	if os.Mkdir(os.Getenv("FAIL_ONCE"), 0o755) == nil {
		t.Fail()
	}
}

func TestSlow(t *testing.T) { t.Skip() }
`

func TestAChangeFailsUntilItsDifferencesAreListed(t *testing.T) {
	o := options{root: t.TempDir(), work: t.TempDir(), version: "0.1.0", part: 1, parts: 1}
	put := func(name, content string) {
		require.NoError(t, write(filepath.Join(o.root, name), []byte(content), 0o644))
	}
	check := func(differences string) error {
		put(".ci/differences", differences)
		return run(o, io.Discard)
	}
	put("go.mod", "module p\n")
	put("p.go", "package p\nvar Default, name = 7, `a`\n")
	put("p_test.go", releasedTests)
	put(".ci/releases", "HEAD 0.1.0\n")
	for _, args := range [][]string{{"init", "-q"}, {"add", "."}, {"-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "Release"}} {
		_, err := git(o.root, args...)
		require.NoError(t, err)
	}
	require.NoError(t, check(""))
	err := check("0.1.0 . TestDefault corrected: a reason\n0.1.0 gone TestGone wording: a reason\n")
	require.ErrorContains(t, err, "TestDefault passes or does not exist")
	require.ErrorContains(t, err, "TestGone passes or does not exist")
	require.ErrorContains(t, check("0.1.0 . TestDefault it broke\n"), "must begin with")
	require.ErrorContains(t, check("0.2.0 . TestDefault wording: a reason\n"), "not a release")

	t.Setenv("FAIL_ONCE", filepath.Join(t.TempDir(), "unlisted"))
	require.ErrorContains(t, check(""), "TestFlaky, which")
	t.Setenv("FAIL_ONCE", filepath.Join(t.TempDir(), "listed"))
	require.NoError(t, check("0.1.0 . TestFlaky timing: a reason\n"))
	t.Setenv("FAIL_ONCE", filepath.Join(t.TempDir(), "either"))
	for range 2 { // it fails, and then passes
		require.NoError(t, check("0.1.0 . TestFlaky clock: a reason\n"))
	}

	put("p.go", "package p\nvar Default = 8\n")
	put("p_test.go", "package p\n") // today's tests hide the change
	err = check("0.1.0 . TestPanics timing: it must still pass once\n")
	require.ErrorContains(t, err, "TestName, which .ci/differences does not list")
	require.ErrorContains(t, err, "TestPanics, which")
	require.ErrorContains(t, err, "TestDefault/seven, which", "the tests after a panic run too")
	require.NoError(t, check(`
0.1.0 . TestName internal: a reason
0.1.0 . TestPanics corrected: a reason
0.1.0 . TestDefault/seven corrected: a reason
0.1.0 . TestSlow/case wording: it does not run at this level
`))
	err = check("0.1.0 . TestPanics hangs: it is not run\n")
	require.ErrorContains(t, err, "TestDefault/seven, which")
	require.NotContains(t, err.Error(), "TestPanics")

	put("p.go", "package p\nvar Default = missing\n")
	require.ErrorContains(t, check(""), "undefined: missing")

	put(adapters+"0.0.9/older.go", "package p\nvar name, missing = `a`, 8\n")
	require.ErrorContains(t, check(""), "undefined: missing")
	put(adapters+"0.1.0/released.go", "package p\nvar name, missing = `a`, 7\n")
	require.NoError(t, check(""))
	put(adapters+"internal/released.go", "package p\n")
	require.ErrorContains(t, check(""), "named for a version")
}
