// Package s3test has a mock of S3 for tests, and the settings that point the AWS SDK at a server on
// loopback. interop.StartSeaweedFS starts a real one.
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

// settings keep the SDK away from the user's files and from the metadata service.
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

// Environ returns the whole environment for a child process that uses the server: that of this
// process, with all AWS settings replaced.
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
			tb.Setenv(name, "") // restores the value at the end
			os.Unsetenv(name)
		}
	}
	for _, setting := range e.settings() {
		name, value, _ := strings.Cut(setting, "=")
		tb.Setenv(name, value)
	}
}
