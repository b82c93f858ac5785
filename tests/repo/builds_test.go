package repo_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Tests inside a package make a second version of it. If an external test of the same folder imports the root, Go
// compiles the root and all packages between the two again, against that version.
func TestNoTestMakesGoCompileTheRootAgain(t *testing.T) {
	t.Chdir(top)
	out, err := exec.Command("go", "list", "-test", "-deps", "-f", `{{if eq .Name "seglog"}}{{.ForTest}}{{end}}`, "./...").Output()
	require.NoError(t, err)
	assert.Equal(t, []string{module}, strings.Fields(string(out)), "move the tests of the other packages that import the root to tests/")
}
