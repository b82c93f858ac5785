// Package s3test provides a mock S3 server for tests, and the settings that point the AWS SDK at a
// loopback server. To test against a real S3 implementation, use interop.StartSeaweedFS.
package s3test

import (
	"os"
	"strings"
	"testing"
)

// The bucket that each server has, and the credentials for it.
const (
	Bucket    = "bucket"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Endpoint is the URL of a server.
type Endpoint string

// settings returns the environment variables that point the SDK at e. They also prevent the SDK from
// reading the user's AWS files or contacting the instance metadata service.
func (e Endpoint) settings() []string {
	return []string{
		"AWS_ENDPOINT_URL=" + string(e),
		"AWS_ACCESS_KEY_ID=" + AccessKey,
		"AWS_SECRET_ACCESS_KEY=" + SecretKey,
		"AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
}

// Environ returns the complete environment for a child process that uses the server. It is the
// environment of this process, with all AWS settings replaced.
func (e Endpoint) Environ() []string {
	var env []string
	for _, setting := range os.Environ() {
		if !strings.HasPrefix(setting, "AWS_") {
			env = append(env, setting)
		}
	}
	return append(env, e.settings()...)
}

// Setenv replaces all AWS settings of this process until the test ends. Child processes inherit
// them. As with testing.T.Setenv, the test cannot be parallel.
func (e Endpoint) Setenv(tb testing.TB) {
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "AWS_") {
			tb.Setenv(name, "") // makes the test restore the value when it ends
			os.Unsetenv(name)
		}
	}
	for _, setting := range e.settings() {
		name, value, _ := strings.Cut(setting, "=")
		tb.Setenv(name, value)
	}
}
