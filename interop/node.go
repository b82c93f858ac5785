package interop

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Node installs the dependencies of a package.json once, and returns the command of a Node.js that has them.
func Node(tb testing.TB, manifest string) []string {
	tb.Helper()
	text, err := os.ReadFile(manifest)
	require.NoError(tb, err)
	target := Path("target", fmt.Sprintf("node-%.4x", sha256.Sum256(text)))
	if _, err := os.Stat(target); err != nil {
		fresh := programDir(tb)
		require.NoError(tb, os.WriteFile(filepath.Join(fresh, "package.json"), text, 0o644))
		require.NoError(tb, run("npm", "install", "--prefix", fresh, "--ignore-scripts", "--no-package-lock", "--no-audit", "--no-fund"))
		err := os.Rename(fresh, target) // another test may have been faster
		require.DirExists(tb, target, "%v", err)
	}
	return []string{"env", "NODE_PATH=" + filepath.Join(target, "node_modules"), "node"}
}
