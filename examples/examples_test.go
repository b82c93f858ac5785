// Package examples tests the programs beside it as their readers try them.
package examples

import (
	"os"
	"regexp"
	"testing"

	_ "github.com/seglog/seglog/internal/testkit/effort"
	"github.com/stretchr/testify/require"
)

// secondRun builds a program, starts it twice in one directory, and returns what the second
// run has printed.
func secondRun(t *testing.T, name string) string {
	p := build(t, name)
	p.finish("")
	return p.finish("")
}

func TestTheFirstProgramPrintsWhatThePageSays(t *testing.T) {
	page, err := os.ReadFile("../docs/getting-started.md")
	require.NoError(t, err)
	want := regexp.MustCompile("(?s)<!-- output: examples/first -->\n```text\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, want)
	require.Equal(t, string(want[1]), secondRun(t, "first"))
}

func TestAGroupGoesOnWhereItsLastRunHasStopped(t *testing.T) {
	require.Equal(t, "orders 1: tea\n", secondRun(t, "group"))
}
