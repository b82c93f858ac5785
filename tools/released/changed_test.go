package main

import (
	"maps"
	"path/filepath"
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
			unchanged, whole, err := unchangedTests(root, tree)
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
