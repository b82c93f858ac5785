package repo_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/version"
)

// Both modules are tagged at the same commit, and "go get" ignores the replace directive.
func TestRaftstoreRequiresTheVersionThatItIsReleasedWith(t *testing.T) {
	t.Chdir(top)
	module, err := os.ReadFile("raftstore/go.mod")
	require.NoError(t, err)
	require.Contains(t, string(module), "\tgithub.com/seglog/seglog v"+version.Number+"\n")
}
