package stores

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/remote"
)

func TestAURLIsDistinguishedFromAPath(t *testing.T) {
	for _, arg := range []string{"file:///a", "file://a", "file:/a", "s3://b", "S3://b", "s3:/b", "gs://b", "https://h/b"} {
		require.True(t, IsURL(arg), arg)
	}
	for _, arg := range []string{"", "data", "/a/b", "./s3://b", `C:\data`, "C://data", "s3", "file:1", "backup-12:30/a"} {
		require.False(t, IsURL(arg), arg)
	}
}

func TestAStoreOpensFromItsOwnURL(t *testing.T) {
	s3test.NewMock(t).Setenv(t)
	dir, err := remote.NewDirectory(filepath.Join(t.TempDir(), "50% of #1 ü"), nil)
	require.NoError(t, err)
	for _, url := range []string{dir.String(), "s3://bucket", "s3://bucket/a%20b/c"} {
		store, err := Open(t.Context(), url)
		require.NoError(t, err)
		require.Equal(t, url, store.String())
	}
	require.NoDirExists(t, dir.Path())
}

func TestMistakesInAURLAreExplained(t *testing.T) {
	s3test.NewMock(t).Setenv(t)
	for url, want := range map[string]string{
		"":                             "want file:///path or s3://bucket/prefix",
		"backups":                      "for the directory backups, write file:///",
		"key:hunter2@bucket":           "want file:///path or s3://bucket/prefix",
		"gs://bucket/a":                "gs:// is not supported",
		"https://key:hunter2@host/b":   "put its address in AWS_ENDPOINT_URL",
		"file://":                      "the path is missing",
		"file://relative/path":         "as in file:///",
		"file://./path":                "as in file:///",
		"file://~/path":                "~ is not expanded",
		"file:///100%":                 "write % as %25",
		"file:///a#b":                  "# as %23",
		"file:///a?b":                  "? as %3F",
		"file:///a%00":                 "zero byte",
		"file://user:hunter2@host/a":   "must not contain credentials",
		"file://user:hunter2/a@host/a": "must not contain credentials",
		"s3://":                        "the bucket is missing",
		"s3:/bucket":                   "s3://bucket/prefix",
		"s3://key:hunter2@bucket/a":    "must not contain credentials",
	} {
		store, err := Open(t.Context(), url)
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "hunter2")
		require.True(t, store == nil, url)
	}
}

func TestFileURLsOnEachSystem(t *testing.T) {
	for _, c := range []struct{ rest, unix, windows string }{ // "" is an error
		{"///a/b", "/a/b", ""},
		{"/a/b", "/a/b", ""},
		{"//localhost/a", "/a", ""},
		{"///a%20b/c d/e@f", "/a b/c d/e@f", ""},
		{"///C:/a", "", "C:/a"},
		{"//C:/a", "", "C:/a"},
		{"//C:/a@b", "", "C:/a@b"},
		{`//C:\a`, "", `C:\a`},
		{"///c%3A", "", "c:/"},
		{"////server/share/a", "//server/share/a", "//server/share/a"},
		{"//a/b", "", ""},
	} {
		for windows, want := range map[bool]string{false: c.unix, true: c.windows} {
			path, err := filePath(c.rest, windows)
			require.Equal(t, filepath.FromSlash(want), path, "%s, Windows: %v", c.rest, windows)
			require.Equal(t, want == "", err != nil)
		}
	}
}
