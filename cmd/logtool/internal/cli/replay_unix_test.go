//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdviceForALinkNamesTheDirectoryOfItsTarget(t *testing.T) {
	dir, err := filepath.EvalSymlinks(afterAPowerCut(t))
	require.NoError(t, err)
	link := filepath.Join(t.TempDir(), "link-0")
	require.NoError(t, os.Symlink(filepath.Join(dir, "orders-0"), link))
	require.Contains(t, run(t, "cat", link).stderr, "run logtool replay "+dir+"\n")
	require.Contains(t, run(t, "backup", link, "file://"+t.TempDir()).stderr, "try: logtool backup "+dir+" ")
}
