package interop

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Python installs a file of requirements once, and returns the command of a Python that has them.
func Python(tb testing.TB, requirements string) []string {
	tb.Helper()
	text, err := os.ReadFile(requirements)
	require.NoError(tb, err)
	target := Path("target", fmt.Sprintf("python-%.4x", sha256.Sum256(text)))
	if _, err := os.Stat(target); err != nil {
		fresh := programDir(tb)
		require.NoError(tb, run("python3", "-m", "pip", "install", "--quiet", "--target", fresh, "-r", requirements))
		err := os.Rename(fresh, target) // another package's tests may have been faster
		require.DirExists(tb, target, "%v", err)
	}
	return []string{"env", "PYTHONPATH=" + target, "python3"}
}
