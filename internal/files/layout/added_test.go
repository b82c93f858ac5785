package layout_test

import (
	"flag"
	"fmt"
	"os"
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/layout"
)

var updateFiles = flag.Bool("update.files", false, "rewrite the table of added files in directory-layout.md")

func TestThePageListsTheAddedFiles(t *testing.T) {
	const header = "| name | where | owner | shipped | safe to remove | meaning |\n"
	where := map[int]string{layout.InLog: "log", layout.InDir: "log directory", layout.InLog | layout.InDir: "both"}
	word := map[bool]string{true: "yes", false: "no"}
	want := header + "| --- | --- | --- | --- | --- | --- |\n"
	for _, a := range layout.AddedFiles {
		_, err := path.Match(a.Pattern, "")
		require.NoError(t, err)
		want += fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |\n", a.Pattern, where[a.Where], a.Owner, word[a.Shipped], word[a.Removable], a.Meaning)
	}
	text, table := page(t, "directory-layout.md"), regexp.MustCompile(regexp.QuoteMeta(header)+`(\|.*\n)*`)
	if *updateFiles {
		text = table.ReplaceAllLiteralString(text, want)
		require.NoError(t, os.WriteFile("../../../docs/reference/format/directory-layout.md", []byte(text), 0o644))
	}
	require.Equal(t, want, table.FindString(text), "run go test ./internal/files/layout -run AddedFiles -update.files")
}
