package interop

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/remote/s3"
)

// seaweedVersion is the release that the tests install.
const seaweedVersion = "4.18"

// SeaweedFS is a real S3 server on loopback, with the empty bucket s3test.Bucket. Its methods
// Environ and Setenv give the AWS settings for it.
type SeaweedFS struct {
	s3test.Endpoint
	*Process
	// Client is for requests that a store does not make.
	Client *awss3.Client
}

// StartSeaweedFS starts a server that ends with the test. That takes 17 s, so subtests
// should share one, each with its own prefix.
func StartSeaweedFS(tb testing.TB) *SeaweedFS {
	tb.Helper()
	dir := tb.TempDir()
	identities := fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]}]}`,
		s3test.AccessKey, s3test.SecretKey)
	require.NoError(tb, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	cmd := exec.Command(seaweedProgram(tb), "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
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

	s := &SeaweedFS{Endpoint: s3test.Endpoint("http://" + addrs[0]), Process: StartProcess(tb, cmd)}
	s.Client = awss3.New(awss3.Options{
		BaseEndpoint: aws.String(string(s.Endpoint)), UsePathStyle: true, Region: "us-east-1", Retryer: aws.NopRetryer{},
		Credentials: credentials.NewStaticCredentialsProvider(s3test.AccessKey, s3test.SecretKey, ""),
	})
	s.Await("SeaweedFS creates a bucket", func() bool {
		_, err := s.Client.CreateBucket(tb.Context(), &awss3.CreateBucketInput{Bucket: aws.String(s3test.Bucket)})
		return err == nil
	})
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

// URL returns the URL of a prefix, for a process that has the server's settings.
func (s *SeaweedFS) URL(prefix string) string { return "s3://" + s3test.Bucket + "/" + prefix }

// Store returns the store at a prefix. It does not depend on the environment.
func (s *SeaweedFS) Store(tb testing.TB, prefix string) *s3.Store {
	store, err := s3.New(s.Client, s3test.Bucket, prefix)
	require.NoError(tb, err)
	return store
}

// seaweedProgram installs SeaweedFS once, into target/.
func seaweedProgram(tb testing.TB) string {
	target := Path("target", "seaweedfs-"+seaweedVersion)
	if _, err := os.Stat(target); err != nil {
		fresh := filepath.Join(programDir(tb), "seaweedfs")
		require.NoError(tb, run("micromamba", "create", "-qy", "-p", fresh, "--override-channels", "-c", "conda-forge", "seaweedfs=="+seaweedVersion))
		err := os.Rename(fresh, target) // another package's tests may have been faster
		require.DirExists(tb, target, "%v", err)
	}
	return filepath.Join(target, "bin", "weed")
}
