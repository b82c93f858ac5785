package testkit

import (
	"math"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
)

func readManifest(t TB, dir string) *manifest.File {
	t.Helper()
	f := &manifest.File{FS: vfs.OS, Path: filepath.Join(dir, "seglog.manifest")}
	require.NoError(t, f.Read(math.MaxInt64))
	return f
}

// SummedAborts returns how many entries of a segment's transaction index have a checksum.
func SummedAborts(t TB, dir string, base int64) int64 {
	t.Helper()
	return readManifest(t, dir).Manifest().AbortedSumOf(base).Entries
}

// RemoveAbortedSums leaves the transaction indexes of a closed log without checksums, like those of 0.9.0.
func RemoveAbortedSums(t TB, dir string) {
	t.Helper()
	f := readManifest(t, dir)
	for _, sum := range f.Manifest().AbortedSums {
		f.Note(false, manifest.ListAbortedSum(manifest.AbortedSum{Base: sum.Base}))
	}
	require.NoError(t, f.Flush())
}
