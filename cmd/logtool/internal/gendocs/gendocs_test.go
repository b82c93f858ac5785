package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/cli"
)

const docs = "../../../../docs/reference"

func TestRegeneratingChangesNothing(t *testing.T) {
	want := pages()
	for name, text := range want {
		have, err := os.ReadFile(filepath.Join(docs, filepath.FromSlash(name)))
		require.NoError(t, err, "run: go run ./cmd/logtool/internal/gendocs")
		require.Equal(t, string(text), string(have), "%s is out of date; run: go run ./cmd/logtool/internal/gendocs", name)
	}
	entries, err := os.ReadDir(filepath.Join(docs, "man"))
	require.NoError(t, err)
	for _, e := range entries {
		require.Contains(t, want, "man/"+e.Name(), "no command has this page; remove it")
	}
}

func TestManualEscapesWhatTheFormatterWouldTake(t *testing.T) {
	require.Equal(t, `\&.log files`, roff(".log files"))
	require.Equal(t, `\-\-to a\eb`, roff(`--to a\b`))
	require.Equal(t, "one\n.PP\ntwo\n", paragraphs("one\n\ntwo"))
}

func TestEveryCommandHasExamplesAndStatuses(t *testing.T) {
	for todo := documented(cli.NewRoot(app.System())); len(todo) > 0; todo = append(todo[1:], documented(todo[0])...) {
		require.NotEmpty(t, todo[0].Example, todo[0].CommandPath())
		require.NotEmpty(t, todo[0].Annotations[app.ExitStatusKey], todo[0].CommandPath())
	}
}
