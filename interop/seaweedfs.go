package interop

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
)

// seaweedVersion is the release that the tests install.
const seaweedVersion = "4.18"

// StartSeaweedFS starts a server that ends with the test. That takes 17 s, so subtests
// should share one, each with its own prefix.
func StartSeaweedFS(tb testing.TB) *S3Server {
	tb.Helper()
	dir := tb.TempDir()
	identities := fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]}]}`,
		s3test.AccessKey, s3test.SecretKey)
	require.NoError(tb, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	cmd := exec.Command(condaProgram(tb, "seaweedfs", seaweedVersion, "weed"), "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-volume.minFreeSpace=0",
		"-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.iam=false", "-s3.port.iceberg=0")
	flags := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	addrs := freeAddresses(tb, len(flags))
	for i, flag := range flags {
		_, port, _ := net.SplitHostPort(addrs[i])
		cmd.Args = append(cmd.Args, "-"+flag+"="+port)
		if part, ok := strings.CutSuffix(flag, ".port.grpc"); ok { // no flag moves this socket, and a kill leaves it
			tb.Cleanup(func() { os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + port + ".sock") })
		}
	}
	// It would take proxies and credentials from the environment, and settings from the home directory.
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir, "AWS_EC2_METADATA_DISABLED=true"}
	cmd.Env = append(cmd.Env, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1") // one volume file for the bucket, instead of seven

	s := startS3Server(tb, cmd, addrs[0])
	// This release takes one object, and then stalls all writes until 15 s after its start.
	store := s.Store(tb, "")
	for range 2 {
		s.Await("SeaweedFS stores an object", func() bool {
			err := store.Create(tb.Context(), "ready", strings.NewReader("ready"), 5)
			return store.Delete(tb.Context(), "ready") == nil && err == nil
		})
	}
	return s
}
