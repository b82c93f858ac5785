// Package examples tests the programs beside it as their readers try them.
package examples

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// secondRun builds a program, starts it twice in one directory, and returns what the second
// run has printed.
func secondRun(t *testing.T, name string) string {
	p := build(t, name)
	p.finish("")
	return p.finish("")
}

// outputOn returns what a page of the manual shows as the output of a program, in one block or in several.
func outputOn(t *testing.T, page, name string) (output string) {
	text, err := os.ReadFile("../docs/" + page)
	require.NoError(t, err)
	for _, block := range regexp.MustCompile("(?s)<!-- output: examples/"+name+" -->\n```text\n(.*?)```").FindAllSubmatch(text, -1) {
		output += string(block[1])
	}
	require.NotEmpty(t, output)
	return output
}

func TestTheEngineProgramPrintsWhatTheChapterSays(t *testing.T) {
	require.Equal(t, outputOn(t, "library/engine.md", "engine"), secondRun(t, "engine"))
}

func TestTheFirstProgramPrintsWhatThePageSays(t *testing.T) {
	require.Equal(t, outputOn(t, "start/embed.md", "first"), secondRun(t, "first"))
}

func TestTheTieredProgramOutlivesItsDirectory(t *testing.T) {
	p := build(t, "tiered")
	require.Contains(t, p.finish("", "init"), "100 records; the first has 100000 bytes, and is on the disk: false")
	require.NoError(t, os.RemoveAll(filepath.Join(p.dir, "data")))
	require.Equal(t, outputOn(t, "library/remote-store.md", "tiered"), p.finish(""))
}

func TestTheOffsetsStoreContinuesAndCompacts(t *testing.T) {
	require.Equal(t, "billing continues at 100\ncompaction keeps 1 of 101 commits\n", secondRun(t, "offsets"))
}

func TestAGroupGoesOnWhereItsLastRunHasStopped(t *testing.T) {
	require.Equal(t, "orders 1: tea\n", secondRun(t, "group"))
}

func TestTheWriteAheadLogAndTheQueueContinueAfterARestart(t *testing.T) {
	p := build(t, "wal")
	require.Contains(t, p.finish("1\n2\n3\n4\n5\n6\n"), "job 5: sum 21\n")
	require.Equal(t, outputOn(t, "library/write-ahead-log.md", "wal"), p.finish("7\n8\n"))
}
