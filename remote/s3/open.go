package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
)

const (
	// defaultRegion is accepted by most compatible services. Amazon's answer names the right one.
	defaultRegion = "us-east-1"
	// idleConnections keeps the connections of parallel requests open. The SDK keeps 10.
	idleConnections = 64
	// credentialsTimeout limits a request for credentials. The SDK does not cancel those.
	credentialsTimeout = 30 * time.Second
)

// loadConfig reads the AWS SDK's usual sources.
func loadConfig(ctx context.Context) (aws.Config, error) {
	client := awshttp.NewBuildableClient().WithTimeout(credentialsTimeout).WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConnsPerHost = idleConnections
		useHTTP1(t)
	})
	return config.LoadDefaultConfig(ctx, config.WithLogger(logging.Nop{}), config.WithHTTPClient(client))
}

// Open returns the store at a URL of the form s3://bucket/prefix. It makes no request to the bucket.
//
// The credentials, the region and the endpoint come from the AWS SDK's usual sources: variables
// such as AWS_ACCESS_KEY_ID, AWS_PROFILE, AWS_REGION and AWS_ENDPOINT_URL, the files in ~/.aws, and
// the role of the container or machine. The default region is us-east-1. If no source has
// credentials, the error matches [remote.ErrRefused], or [ErrRoleUnavailable] if the machine may have
// a role. The store reads the files again when they change.
//
// If an endpoint is set, requests name the bucket in their path, and otherwise in the host name.
// Add ?path-style=false or ?path-style=true to the URL to choose.
func Open(ctx context.Context, storeURL string) (*Store, error) {
	at, err := parse(storeURL)
	if err != nil {
		return nil, err
	}
	source := newFileCredentials()
	cfg, err := source.load(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the AWS settings: %w", err)
	}
	client := s3.NewFromConfig(cfg, at.configure, func(o *s3.Options) {
		o.HTTPSignerV4 = new(signer)
		o.HTTPClient = cfg.HTTPClient.(*awshttp.BuildableClient).WithTimeout(0) // the caller limits its requests
	})
	store, err := New(client, at.bucket, at.prefix)
	if err == nil {
		err = checkEndpoint(client.Options().BaseEndpoint)
	}
	if err == nil {
		err = checkCredentials(ctx, cfg.Credentials)
	}
	if err != nil {
		return nil, err
	}
	store.credentials = source
	return store, nil
}

// location is the content of a store's URL.
type location struct {
	bucket, prefix string
	pathStyle      *bool // nil unless the URL chooses
}

// parse never quotes the URL in an error, because it may hold a secret.
func parse(storeURL string) (at location, err error) {
	scheme, rest, ok := strings.Cut(storeURL, "://")
	if !ok || !strings.EqualFold(scheme, "s3") {
		return at, errors.New("the URL must have the form s3://bucket/prefix")
	}
	// Not url.Parse: a secret key may contain a slash, and would then pass for a port and a path.
	if host, _, _ := strings.Cut(rest, "/"); strings.ContainsAny(host, ":@") && strings.Contains(rest, "@") {
		return at, errors.New("the URL must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	}
	rest, query, _ := strings.Cut(rest, "?")
	switch query {
	case "":
	case "path-style=true", "path-style=false":
		at.pathStyle = aws.Bool(query == "path-style=true")
	default:
		return at, errors.New("the URL takes only ?path-style=true or ?path-style=false; set the rest with AWS_REGION, AWS_ENDPOINT_URL and the other AWS settings")
	}
	at.bucket, rest, _ = strings.Cut(rest, "/")
	if strings.Contains(at.bucket, ":") || strings.HasSuffix(at.bucket, ".amazonaws.com") {
		return at, errors.New("the URL must begin with the bucket, as in s3://bucket/prefix; put the server's address in AWS_ENDPOINT_URL")
	}
	at.prefix, err = url.PathUnescape(rest)
	if err != nil || strings.Contains(rest, "#") {
		return at, errors.New("in a URL, write % as %25 and # as %23")
	}
	return at, nil
}

func (at location) configure(o *s3.Options) {
	o.Region = cmp.Or(o.Region, defaultRegion)
	o.UsePathStyle = o.BaseEndpoint != nil
	if at.pathStyle != nil {
		o.UsePathStyle = *at.pathStyle
	}
}

// bucketName is wider than Amazon's rule for new buckets, because old ones and other services differ.
var bucketName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,254}$`)

func checkEndpoint(endpoint *string) error {
	if endpoint == nil {
		return nil
	}
	u, err := url.Parse(*endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("the endpoint (AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or endpoint_url) must have the form https://host:port or http://host:port")
	}
	return nil
}
