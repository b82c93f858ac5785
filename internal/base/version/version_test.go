package version

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// matches returns the first group of each match in a file of the repository.
func matches(t *testing.T, file, pattern string) (found []string) {
	text, err := os.ReadFile("../../../" + file)
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		found = append(found, m[1])
	}
	return found
}

func TestTheChangelogHasThisVersionAndEachRelease(t *testing.T) {
	want := []string{Number}
	for _, release := range matches(t, ".ci/releases", `(?m)^[0-9a-f]+ +(\S+)`) {
		if release != Number {
			want = append(want, release)
		}
	}
	headings := matches(t, "CHANGELOG.md", `(?m)^## (\S+)`)
	require.ElementsMatch(t, want, headings)
	require.Equal(t, Number, headings[0])
}

func TestTheManualPinsTheLatestRelease(t *testing.T) {
	latest := matches(t, "CHANGELOG.md", `(?m)^## (\S+) \(\d`)[0]
	require.Equal(t, []string{latest}, matches(t, "README.md", `The latest release is ([0-9.]*\d)`))
	require.Equal(t, []string{latest}, slices.Compact(matches(t, "docs/start/embed.md", `@v([0-9.]*\d)`)))
}

func TestEachReleaseHasAFixture(t *testing.T) {
	const withoutAStore = 2 // 0.1.0 and 0.2.0 cannot run the workload
	for _, release := range matches(t, ".ci/releases", `(?m)^[0-9a-f]+ +(\S+)`)[withoutAStore:] {
		require.FileExists(t, "../../../tests/release/testdata/"+release+".zip")
	}
}
