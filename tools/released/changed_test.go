package main

import (
	"maps"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATestIsUnchangedOnlyIfItsHelpersAndDataAreToo(t *testing.T) {
	release := map[string]string{
		"p/p_test.go": `package p
			// TestPlain has a comment.
			func TestPlain() { plain() }
			func TestHelper() { helper() }
			func TestKit() { testkit.Open() }
			func TestData() { read("testdata/a") }
			func Example() {
				// Output: 1
			}`,
		"p/support_test.go": "package p\nfunc helper() { inner() }\nfunc inner() { one() }\nfunc TestMain() { setup() }",
		"p/testdata/a":      "golden",
		"internal/testkit/kit.go": `package testkit
			func Open() *disk { return nil }
			type disk struct{}
			func (d *disk) Sync() { flush() }`,
		"examples/run_test.go":   "package examples\nfunc TestQueue() {}",
		"examples/queue/main.go": "package main\nfunc main() { work() }\nfunc work() { job() }",
	}
	all := []string{"TestPlain", "TestHelper", "TestKit", "TestData", "Example", "TestMain", "TestQueue"}
	for name, tt := range map[string]struct {
		old, new string
		changed  []string
	}{
		"a doc comment":         {"has a comment", "is plain", nil},
		"a test":                {"plain()", "other()", []string{"TestPlain"}},
		"a renamed test":        {"func TestPlain", "func TestSimple", []string{"TestPlain"}},
		"a helper's helper":     {"one()", "two()", []string{"TestHelper"}},
		"a method in the kit":   {"flush()", "skip()", []string{"TestKit"}},
		"data":                  {"golden", "silver", []string{"TestData"}},
		"an example's output":   {"Output: 1", "Output: 2", []string{"Example"}},
		"TestMain":              {"setup()", "other()", all[:6]},
		"a program of examples": {"job()", "other()", []string{"TestQueue"}},
	} {
		t.Run(name, func(t *testing.T) {
			root, tree := t.TempDir(), t.TempDir()
			for name, content := range release {
				require.NoError(t, write(filepath.Join(tree, name), []byte(content), 0o644))
				require.NoError(t, write(filepath.Join(root, name), []byte(strings.ReplaceAll(content, tt.old, tt.new)), 0o644))
			}
			unchanged, whole, err := unchangedTests(root, tree, nil)
			require.NoError(t, err)
			got := tt.changed
			for names := range maps.Values(unchanged) {
				got = append(got[:len(got):len(got)], names...)
			}
			require.ElementsMatch(t, all, got)
			if tt.changed == nil {
				require.ElementsMatch(t, []string{"p", "examples"}, whole)
			} else {
				require.Len(t, whole, 1)
			}
		})
	}
}

func TestAMovedTestIsUnchangedOnlyIfItsHelpersHaveMovedToo(t *testing.T) {
	const (
		plain  = "func TestPlain() { plain() }\n"
		helped = "func TestHelped() { helper() }\n"
		helper = "func helper() { one() }\n"
		data   = "func TestData() { read(`testdata/a`) }\n"
		setup  = "func init() { setup() }\n"
		sample = "func Example() { show() }\n"
	)
	for name, tt := range map[string]struct {
		old, stayed, moved string
		unchanged          []string
		whole              bool
	}{
		"a whole package":      {plain + helped + helper, "", plain + helped + helper, []string{"TestHelped", "TestPlain"}, true},
		"a part of it":         {plain + helped + helper, plain, helped + helper, []string{"TestHelped", "TestPlain"}, true},
		"without its helper":   {plain + helped + helper, plain + helper, helped, []string{"TestPlain"}, false},
		"to another helper":    {plain + helped + helper, helper, plain + helped + "func helper() { two() }", []string{"TestPlain"}, false},
		"away from its data":   {plain + data, "", plain + data, []string{"TestPlain"}, false},
		"without its setup":    {plain + setup, setup, plain, nil, false},
		"with its setup":       {plain + setup, "", plain + setup, []string{"TestPlain"}, true},
		"an example, new name": {sample, "", "func ExampleShow() { show() }", []string{"Example"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			root, tree := t.TempDir(), t.TempDir()
			for name, content := range map[string]string{
				filepath.Join(tree, "p/p_test.go"):  "package p\n" + tt.old,
				filepath.Join(tree, "p/testdata/a"): "golden",
				filepath.Join(root, "p/p_test.go"):  "package p\n" + tt.stayed,
				filepath.Join(root, "p/testdata/a"): "golden",
				filepath.Join(root, "q/q_test.go"):  "package q\n" + tt.moved,
			} {
				require.NoError(t, write(name, []byte(content), 0o644))
			}
			unchanged, whole, err := unchangedTests(root, tree, nil)
			require.NoError(t, err)
			require.Equal(t, tt.unchanged, unchanged["p"])
			require.Equal(t, tt.whole, len(whole) == 1)
		})
	}
}

func TestATestDoesNotMoveToAPackageThatAlwaysHadItsSource(t *testing.T) {
	root, tree := t.TempDir(), t.TempDir()
	for _, name := range []string{filepath.Join(tree, "p/a_test.go"), filepath.Join(tree, "q/a_test.go"), filepath.Join(root, "q/a_test.go")} {
		require.NoError(t, write(name, []byte("package a\nfunc TestOpen() { Open() }"), 0o644))
	}
	unchanged, _, err := unchangedTests(root, tree, nil)
	require.NoError(t, err)
	require.Equal(t, map[string][]string{"q": {"TestOpen"}}, unchanged)
}

func TestAChangedSharedHelperAffectsItsUsersUnlessItIsListedAsEquivalent(t *testing.T) {
	root, tree := t.TempDir(), t.TempDir()
	put := func(top, name, content string) {
		require.NoError(t, write(filepath.Join(top, name), []byte(content), 0o644))
	}
	for _, top := range []string{root, tree} {
		put(top, "p/a_test.go", "package p\nfunc TestPlain() { testkit.Path() }\nfunc TestMethod() { f.Path() }")
		put(top, "p/b_test.go", "package p\nimport kit \"m/internal/testkit\"\nfunc TestRenamed() { kit.Path() }")
		put(top, "p/c_test.go", "package p\nimport . \"m/internal/testkit\"\nfunc TestDot() { Path() }")
	}
	put(tree, "internal/testkit/kit.go", "package testkit\nfunc Path() { one() }")
	put(root, "internal/testkit/kit.go", "package testkit\nfunc Path() { two() }")
	unchanged, _, err := unchangedTests(root, tree, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"TestMethod"}, unchanged["p"])

	listed := []equivalent{{"internal/testkit", "Path", "unknown"}}
	_, _, err = unchangedTests(root, tree, listed)
	require.ErrorContains(t, err, "write the fingerprint")
	listed[0].fingerprint = regexp.MustCompile(`[0-9a-f]{8}`).FindString(err.Error())
	_, whole, err := unchangedTests(root, tree, listed)
	require.NoError(t, err)
	require.Equal(t, []string{"p"}, whole)

	put(root, "internal/testkit/kit.go", "package testkit\nfunc Path() { three() }")
	_, _, err = unchangedTests(root, tree, listed)
	require.ErrorContains(t, err, "has changed again")
}
