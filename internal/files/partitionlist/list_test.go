package partitionlist

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/doccomment"
	"github.com/seglog/seglog/internal/vfs"
)

func set(t *testing.T, l *List, name string, e Entry) {
	require.NoError(t, l.Change([]string{name}, func(string, Entry) Entry { return e }))
}

func read(t *testing.T, dir string) *List {
	l, err := Read(vfs.OS, dir)
	require.NoError(t, err)
	return l
}

func TestTheLastLineOfANameCounts(t *testing.T) {
	dir := t.TempDir()
	l := read(t, dir)
	set(t, l, "a-0", Entry{Present, [16]byte{1}})
	set(t, l, "b-0", Entry{Present, [16]byte{2}})
	set(t, l, "a-0", Entry{Deleted, [16]byte{1}})
	set(t, l, "b-0", Entry{})
	l = read(t, dir)
	require.Equal(t, []string{"a-0"}, l.Names())
	require.Equal(t, map[string]Entry{"a-0": {Deleted, [16]byte{1}}}, l.Unshipped())
}

func TestADamagedLineCostsOnlyItsEntry(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	l := read(t, dir)
	set(t, l, "a-0", Entry{Present, [16]byte{1}})
	set(t, l, "b-0", Entry{Present, [16]byte{2}})
	good, err := os.ReadFile(path)
	require.NoError(t, err)
	for at := bytes.Index(good, []byte("b-0")); at < len(good); at++ {
		flipped := bytes.Clone(good)
		flipped[at] ^= 1
		for _, data := range [][]byte{good[:at], flipped} {
			require.NoError(t, os.WriteFile(path, data, 0o644))
			set(t, read(t, dir), "c-0", Entry{State: Present})
			require.Equal(t, []string{"a-0", "c-0"}, read(t, dir).Names())
		}
	}
}

func TestThePackageCommentHasAValidExample(t *testing.T) {
	example := doccomment.Example(t, "doc.go", "version 1\n")
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, FileName), []byte(example), 0o644))
	require.Equal(t, Present, read(t, dir).Get("flipped-0").State)
}
