package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// ErrRoleUnavailable means that no setting has credentials, and that the machine's role has given none.
// On a machine that has a role, a later call of Open may succeed.
var ErrRoleUnavailable = errors.New("cannot get the credentials of this machine's role")

// invalidator is a source of credentials that has a cache.
type invalidator interface{ Invalidate() }

// fileCredentials loads the AWS settings again when one of their files changes. The SDK reads them once.
type fileCredentials struct {
	mu      sync.Mutex
	source  aws.CredentialsProvider
	files   []string
	version string // of the files, when source was loaded
}

// filesVersion describes the size and the modification time of the files.
func (c *fileCredentials) filesVersion() (version string) {
	for _, name := range c.files {
		if info, err := vfs.OS.Stat(name); err == nil && info.Mode().IsRegular() {
			version += fmt.Sprintln(name, info.Size(), info.ModTime().UnixNano())
		}
	}
	return version
}

func newFileCredentials() *fileCredentials {
	env, _ := config.NewEnvConfig() // load reports the error
	return &fileCredentials{files: []string{
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
	}}
}

// load must precede the other methods.
func (c *fileCredentials) load(ctx context.Context) (aws.Config, error) {
	c.version = c.filesVersion()
	cfg, err := loadConfig(ctx)
	// A file that is being rewritten may be incomplete. The machine's role must not replace its keys.
	if err == nil && (c.source == nil || !isMachineRole(cfg.Credentials)) {
		c.source = cfg.Credentials
	}
	return cfg, err
}

func (c *fileCredentials) current(ctx context.Context) aws.CredentialsProvider {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.filesVersion() != c.version {
		_, _ = c.load(context.WithoutCancel(ctx)) // the old credentials stay until the files change again
	}
	return c.source
}

func (c *fileCredentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	return c.current(ctx).Retrieve(ctx)
}

func (c *fileCredentials) Invalidate() {
	if cache, ok := c.current(context.Background()).(invalidator); ok {
		cache.Invalidate()
	}
}

// signer uses a new signer of the SDK for each secret. That one caches its derived key by the access key
// alone, which stays the same when a user of MinIO or Ceph gets a new secret.
type signer struct {
	mu     sync.Mutex
	secret string
	sdk    *v4.Signer
}

func (s *signer) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request, payloadHash, service, region string, now time.Time, options ...func(*v4.SignerOptions)) error {
	s.mu.Lock()
	if s.sdk == nil || s.secret != keys.SecretAccessKey {
		s.secret, s.sdk = keys.SecretAccessKey, v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	}
	sdk := s.sdk
	s.mu.Unlock()
	return sdk.SignHTTP(ctx, keys, r, payloadHash, service, region, now, options...)
}

func isMachineRole(source aws.CredentialsProvider) bool {
	return aws.IsCredentialsProvider(source, (*ec2rolecreds.Provider)(nil))
}

// checkCredentials asks only the SDK's last resort, the role of an EC2 machine. A source that the
// user has configured may be away for a moment, so its errors are left to the requests.
func checkCredentials(ctx context.Context, source aws.CredentialsProvider) error {
	if !isMachineRole(source) {
		return nil
	}
	const advice = "there are no AWS credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give the machine a role"
	_, err := source.Retrieve(ctx)
	switch env, _ := config.NewEnvConfig(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return waiting.Err(ctx)
	case env.EC2IMDSClientEnableState == imds.ClientDisabled:
		return fmt.Errorf("%w: %s", remote.ErrRefused, advice)
	}
	return fmt.Errorf("%w (%.300s), so %s", ErrRoleUnavailable, err.Error(), advice)
}
