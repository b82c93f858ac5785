package recovery_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
)

var killMiB = flag.Int("kill.mib", 0, "kill writers of this many MiB under every sync policy; 0 kills one of 80")

var policies = map[string]seglog.Options{
	"never":       {Sync: seglog.SyncNever},
	"always":      {},
	"by messages": {Sync: seglog.SyncNever, FlushMessages: 100},
	"by bytes":    {Sync: seglog.SyncNever, FlushBytes: 70 << 20},
	"by time":     {Sync: seglog.SyncNever, FlushInterval: 50 * time.Millisecond},
}

// A real process dies, with the default sizes. The count covers all files of the log, up to the end of Close.
func TestAnOpenAfterSIGKILLReadsLessThan64MiB(t *testing.T) {
	const rootEnv = "SEGLOG_KILLED_IN"
	records, value := int64(16*cmp.Or(*killMiB, 80)), []seglog.Record{{Value: make([]byte, 64<<10)}}
	for policy, opts := range policies {
		for _, h := range openModes {
			if *killMiB == 0 && (policy != "never" || h != "alone") {
				continue
			}
			t.Run(fmt.Sprint(policy, " ", h), func(t *testing.T) {
				if root := os.Getenv(rootEnv); root != "" {
					l, _ := h.open(t, vfs.OS, root, opts)
					for offset := range records {
						_, err := l.Append(value, asProducer(offset))
						require.NoError(t, err)
					}
					require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGKILL))
				}
				root := t.TempDir()
				writer := exec.Command(os.Args[0], "-test.run", t.Name()+"$", "-kill.mib", fmt.Sprint(*killMiB))
				writer.Env = append(os.Environ(), rootEnv+"="+root)
				out, err := writer.CombinedOutput()
				require.EqualError(t, err, "signal: killed", "%s", out)

				fsys, bytes := metered(vfs.OS, "*")
				l, done := h.open(t, fsys, root, opts)
				require.Equal(t, records, l.Offsets().End)
				again, err := l.Append(value, asProducer(records-5))
				require.NoError(t, err)
				require.True(t, again.Duplicate)
				done()
				t.Logf("read %.1f MiB", float64(bytes.Load())/(1<<20))
				require.Less(t, bytes.Load(), int64(64<<20), "page cache %q", vfs.CacheID(vfs.OS, root))
				requireVerified(t, vfs.OS, filepath.Join(root, logPath), "")
			})
		}
	}
}
