package s3

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/remote"
)

func TestAURLNamesTheBucketAndThePrefix(t *testing.T) {
	for url, want := range map[string][2]string{
		"s3://bucket":                   {"s3://bucket", "k"},
		"s3://bucket/":                  {"s3://bucket", "k"},
		"S3://bucket/a/b/":              {"s3://bucket/a/b", "a/b/k"},
		"s3://bucket/a?path-style=true": {"s3://bucket/a", "a/k"},
		"s3://bucket/a b+%25%3Fü@c:d":   {"s3://bucket/a%20b+%25%3F%C3%BC@c:d", "a b+%?ü@c:d/k"},
	} {
		mock := s3test.NewMock(t)
		mock.Setenv(t)
		store, err := Open(t.Context(), url)
		require.NoError(t, err)
		require.NoError(t, store.Create(t.Context(), "k", strings.NewReader("v"), 1))
		require.Equal(t, want[0], store.String())
		require.Equal(t, want[1:], mock.Keys())
	}
}

func TestMistakesInAURLAreExplained(t *testing.T) {
	s3test.NewMock(t).Setenv(t)
	for url, want := range map[string]string{
		"bucket/a":                       "must have the form s3://bucket/prefix",
		"gs://bucket":                    "must have the form s3://bucket/prefix",
		"s3://":                          "the bucket is missing",
		"s3:///a":                        "the bucket is missing",
		"s3://my bucket":                 "invalid bucket name",
		"s3://127.0.0.1:9000/bucket":     "put the server's address in AWS_ENDPOINT_URL",
		"s3://bucket.s3.amazonaws.com/a": "must begin with the bucket",
		"s3://key:hunter2@bucket":        "must not contain credentials",
		"s3://key:hunter2/x?y@bucket":    "must not contain credentials",
		"s3://hunter2@bucket":            "must not contain credentials",
		"s3://bucket?secret=hunter2":     "takes only ?path-style",
		"s3://bucket/100%":               "write % as %25",
		"s3://bucket/a#b":                "# as %23",
		"s3://bucket//a":                 "invalid prefix",
		"s3://bucket/a/../b":             "invalid prefix",
		"s3://bucket/.":                  "invalid prefix",
		"s3://bucket/a%0A":               "invalid prefix",
		"s3://bucket/a%FF":               "invalid prefix",
	} {
		_, err := Open(t.Context(), url)
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestTheUsualSettingsChooseEndpointAndRegion(t *testing.T) {
	signedBy := func(name string) s3test.Endpoint {
		return s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			s3test.Fail(w, http.StatusInternalServerError, name+"/"+strings.Split(r.Header.Get("Authorization"), "/")[2])
		})
	}
	reaches := func(want string) {
		t.Helper()
		store, err := Open(t.Context(), "s3://bucket")
		require.NoError(t, err)
		require.ErrorContains(t, store.Delete(t.Context(), "k"), want)
	}
	signedBy("general").Setenv(t)
	reaches("general/us-east-1")

	file := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(file, []byte("[profile backup]\nregion = eu-west-3\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", file)
	t.Setenv("AWS_PROFILE", "backup")
	reaches("general/eu-west-3")

	t.Setenv("AWS_REGION", "auto")
	t.Setenv("AWS_ENDPOINT_URL_S3", string(signedBy("s3")))
	reaches("s3/auto")

	for _, endpoint := range []string{"127.0.0.1:9000", "localhost:9000", "http://", "http://key:hunter2@127.0.0.1:9000"} {
		t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
		_, err := Open(t.Context(), "s3://bucket")
		require.ErrorContains(t, err, "must have the form https://host:port")
		require.NotContains(t, err.Error(), "hunter2")
	}
	t.Setenv("AWS_PROFILE", "missing")
	_, err := Open(t.Context(), "s3://bucket")
	require.ErrorContains(t, err, "read the AWS settings")
}

func TestAnEndpointMeansPathStyleUnlessTheURLChooses(t *testing.T) {
	for query, want := range map[string][2]bool{"": {false, true}, "?path-style=true": {true, true}, "?path-style=false": {false, false}} {
		at, err := parse("s3://bucket" + query)
		require.NoError(t, err)
		without, with := s3.Options{}, s3.Options{BaseEndpoint: aws.String("http://localhost")}
		at.configure(&without)
		at.configure(&with)
		require.Equal(t, want, [2]bool{without.UsePathStyle, with.UsePathStyle}, query)
	}
}

// noMetadata stands in for the metadata service, so that the test makes no request.
type noMetadata struct{}

func (noMetadata) GetMetadata(context.Context, *imds.GetMetadataInput, ...func(*imds.Options)) (*imds.GetMetadataOutput, error) {
	return nil, errors.New("not an EC2 machine")
}

func TestMissingCredentialsAreExplained(t *testing.T) {
	s3test.NewMock(t).Setenv(t)
	lastResort := ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = noMetadata{} })
	err := checkCredentials(t.Context(), aws.NewCredentialsCache(lastResort))
	require.ErrorIs(t, err, remote.ErrRefused)
	require.ErrorContains(t, err, "there are no AWS credentials; set AWS_ACCESS_KEY_ID")

	t.Setenv("AWS_EC2_METADATA_DISABLED", "") // the client above still makes no request
	err = checkCredentials(t.Context(), aws.NewCredentialsCache(lastResort))
	require.ErrorIs(t, err, ErrRoleUnavailable)
	requireRetriable(t, err, "not an EC2 machine), so there are no AWS credentials")

	away := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return aws.Credentials{}, errors.New("away") })
	require.NoError(t, checkCredentials(t.Context(), aws.NewCredentialsCache(away)), "a configured source may come back")
}

func TestRenewedKeysInTheCredentialsFileAreUsed(t *testing.T) {
	mock := s3test.NewMock(t)
	mock.Profile = s3test.Amazon
	mock.Setenv(t)
	file := filepath.Join(t.TempDir(), "credentials")
	write := func(secret string) {
		text := "[default]\naws_access_key_id = " + s3test.AccessKey + "\naws_secret_access_key = " + secret + "\n"
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}
	write("revoked")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	store, err := Open(t.Context(), "s3://bucket")
	require.NoError(t, err)
	require.ErrorContains(t, store.Delete(t.Context(), "k"), "the credentials are wrong")
	write(s3test.SecretKey)
	require.NoError(t, store.Delete(t.Context(), "k"))
	for _, halfWritten := range []string{"", "[default]\naws_access_key_id = x\n"} {
		require.NoError(t, os.WriteFile(file, []byte(halfWritten), 0o600))
		require.NoError(t, store.Delete(t.Context(), "k"))
	}
}
