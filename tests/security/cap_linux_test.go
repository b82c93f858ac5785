//go:build !race

package security_test

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
)

func TestMemoryCapTerminatesALeakingProcess(t *testing.T) {
	if os.Getenv("SEGLOG_LEAK") != "" {
		testkit.CapMemory(t)
		leaked := make([][]byte, 16+runtime.NumCPU())
		for i := range leaked {
			leaked[i] = make([]byte, 64<<20)
		}
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "SEGLOG_LEAK=1")
	out, err := child.CombinedOutput()
	require.Error(t, err)
	require.Regexp(t, "fatal error: .*memory|pthread_create failed", string(out))
}
