package vfs

import (
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"
)

func TestAFileThatStaysBusyIsNamed(t *testing.T) {
	other, err := os.Open(written(t, t.TempDir(), "a"))
	require.NoError(t, err)
	defer other.Close()
	err = OS.Remove(other.Name())
	require.ErrorIs(t, err, windows.ERROR_SHARING_VIOLATION)
	require.ErrorContains(t, err, other.Name())
	require.ErrorContains(t, err, "another program has it open")
}

func TestOpenWaitsForAProgramThatSharesNothing(t *testing.T) {
	path := written(t, t.TempDir(), "a")
	other, err := windows.CreateFile(windows.StringToUTF16Ptr(path), windows.GENERIC_READ, 0, nil, windows.OPEN_EXISTING, 0, 0)
	require.NoError(t, err)
	time.AfterFunc(50*time.Millisecond, func() { windows.CloseHandle(other) }) // the moment of its look
	reading(t, path)
}

func TestReplaceOpenRenames(t *testing.T) {
	dir := t.TempDir()
	target := written(t, dir, "a")
	require.NoError(t, replaceOpen(written(t, dir, "b"), target))
	data, err := ReadFile(OS, target, 1)
	require.NoError(t, err)
	require.Equal(t, "b", string(data))
}

func TestAFullDiskOfWindowsIsNoSpace(t *testing.T) {
	require.ErrorIs(t, MarkNoSpace(&fs.PathError{Err: windows.STATUS_DISK_FULL.Errno()}), ErrNoSpace)
}
