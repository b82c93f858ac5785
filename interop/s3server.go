package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/remote/s3"
)

// minioVersion is the release that the tests install.
const minioVersion = "2025.01.20.14.49.07"

// S3Server is a real S3 server on loopback, with the empty bucket s3test.Bucket. Its methods
// Environ and Setenv give the AWS settings for it.
type S3Server struct {
	s3test.Endpoint
	*Process
	// Client is for requests that a store does not make.
	Client *awss3.Client
}

func startS3Server(tb testing.TB, cmd *exec.Cmd, address string) *S3Server {
	s := &S3Server{Endpoint: s3test.Endpoint("http://" + address), Process: StartProcess(tb, cmd)}
	s.Client = awss3.New(awss3.Options{
		BaseEndpoint: aws.String(string(s.Endpoint)), UsePathStyle: true, Region: "us-east-1", Retryer: aws.NopRetryer{},
		Credentials: credentials.NewStaticCredentialsProvider(s3test.AccessKey, s3test.SecretKey, ""),
	})
	s.Await("the S3 server creates a bucket", func() bool {
		_, err := s.Client.CreateBucket(tb.Context(), &awss3.CreateBucketInput{Bucket: aws.String(s3test.Bucket)})
		return err == nil
	})
	return s
}

// StartMinIO starts a server that ends with the test.
func StartMinIO(tb testing.TB) *S3Server {
	tb.Helper()
	dir, address := tb.TempDir(), freeAddresses(tb, 1)[0]
	cmd := exec.Command(condaProgram(tb, "minio-server", minioVersion, "minio"), "server", "--quiet", "--address", address, "data")
	// It would ask its maker for updates, and open a second port for its console.
	cmd.Dir, cmd.Env = dir, []string{
		"HOME=" + dir, "TMPDIR=" + dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on",
		"MINIO_ROOT_USER=" + s3test.AccessKey, "MINIO_ROOT_PASSWORD=" + s3test.SecretKey,
	}
	return startS3Server(tb, cmd, address)
}

// URL returns the URL of a prefix, for a process that has the server's settings.
func (s *S3Server) URL(prefix string) string { return "s3://" + s3test.Bucket + "/" + prefix }

// Store returns the store at a prefix. It does not depend on the environment.
func (s *S3Server) Store(tb testing.TB, prefix string) *s3.Store {
	store, err := s3.New(s.Client, s3test.Bucket, prefix)
	require.NoError(tb, err)
	return store
}

// condaProgram installs a package of conda-forge once, into target/, and returns the path of its program.
func condaProgram(tb testing.TB, name, version, program string) string {
	target := Path("target", name+"-"+version)
	if _, err := os.Stat(target); err != nil {
		fresh := filepath.Join(programDir(tb), name)
		require.NoError(tb, run("micromamba", "create", "-qy", "-p", fresh, "--override-channels", "-c", "conda-forge", name+"=="+version))
		err := os.Rename(fresh, target) // another package's tests may have been faster
		require.DirExists(tb, target, "%v", err)
	}
	return filepath.Join(target, "bin", program)
}
