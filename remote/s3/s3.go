// Package s3 is a [remote.Store] in a bucket of Amazon S3 or of a compatible service. The service
// must honor If-None-Match in a PUT, or be Google Cloud Storage.
//
// The store needs the permissions s3:PutObject and s3:GetObject below its prefix, and s3:ListBucket.
// The clean-up also needs s3:DeleteObject. The store makes no multipart uploads, so a killed process
// leaves no parts.
//
// Only a program that imports this package links the AWS SDK.
package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/seglog/seglog/internal/store/pages"
	"github.com/seglog/seglog/remote"
)

// Store holds its objects below a prefix of a bucket.
type Store struct {
	client *s3.Client
	bucket string
	prefix string // empty, or with a slash at the end
	http   s3.HTTPClient
	// credentials are those of the client, or a source that the client would have cached for ever.
	credentials aws.CredentialsProvider
	// google is set once the endpoint's name or an answer has shown that the service is Google's.
	// googleSignature is set once it has refused an AWS signature beside its own header.
	google, googleSignature atomic.Bool
}

var _ remote.Store = (*Store)(nil)

// New returns the store below prefix in a bucket, for a program that has its own client. prefix may
// be empty. The store's requests do not use the client's retries and optional checksums. They use
// HTTP/1.1, unless the client has a transport of its own type. Such a transport should have the method
// CloseIdleConnections, which the store calls after a timeout.
func New(client *s3.Client, bucket, prefix string) (*Store, error) {
	prefix = strings.TrimSuffix(prefix, "/")
	switch {
	case client == nil:
		return nil, errors.New("the S3 client is nil")
	case bucket == "":
		return nil, errors.New("the bucket is missing, as in s3://bucket/prefix")
	case !bucketName.MatchString(bucket):
		return nil, fmt.Errorf("invalid bucket name %.300q: want letters, digits, dots and hyphens", bucket)
	case prefix == "":
	case prefix == "." || !fs.ValidPath(prefix) || strings.ContainsFunc(prefix, unicode.IsControl):
		return nil, fmt.Errorf(`invalid prefix %.300q: want names between single slashes, without "." and ".." and control characters`, prefix)
	default:
		prefix += "/"
	}
	o := client.Options()
	s := &Store{client: client, bucket: bucket, prefix: prefix, http: newConnections(o.HTTPClient), credentials: o.Credentials}
	s.google.Store(isGoogleEndpoint(aws.ToString(o.BaseEndpoint)))
	return s, nil
}

// String returns the store's s3 URL.
func (s *Store) String() string {
	return (&url.URL{Scheme: "s3", Host: s.bucket, Path: strings.TrimSuffix("/"+s.prefix, "/")}).String()
}

// Read sends one GET for a range.
func (s *Store) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	span := fmt.Sprintf("bytes=%d-", position)
	if length < math.MaxInt64-position {
		span += fmt.Sprint(position + length - 1)
	}
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: aws.String(s.prefix + key), Range: &span}, s.configure)
	switch a := answerIn(err); {
	case a.status == http.StatusRequestedRangeNotSatisfiable:
		return http.NoBody, nil
	case a.code == "NoSuchKey":
		return nil, remote.ErrNotFound
	case err != nil:
		return nil, s.explain(ctx, err)
	}
	// Without Content-Range the answer is the whole object.
	first, last := int64(0), aws.ToInt64(out.ContentLength)-1
	if out.ContentRange != nil {
		_, err = fmt.Sscanf(*out.ContentRange, "bytes %d-%d/", &first, &last)
	}
	switch {
	case out.ContentRange == nil && out.ContentLength == nil:
		err = errors.New("the answer has no length")
	case err != nil || first != position && last >= 0:
		err = fmt.Errorf("%w: it does not support reading a range (asked for %s, got %.100q)", remote.ErrRefused, span, aws.ToString(out.ContentRange))
	default:
		return &download{out.Body, min(length, last-first+1)}, nil
	}
	_ = out.Body.Close()
	return nil, err
}

// download is the body of an answer. One that breaks off must not pass for a short object, so its
// error matches neither io.EOF nor io.ErrUnexpectedEOF.
type download struct {
	io.ReadCloser
	left int64
}

func (d *download) Read(p []byte) (int, error) {
	if d.left <= 0 {
		return 0, io.EOF
	}
	n, err := d.ReadCloser.Read(p[:min(int64(len(p)), d.left)])
	d.left -= int64(n)
	if d.left == 0 {
		return n, nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the connection was closed %d bytes before the end of the answer", d.left)
	}
	return n, err
}

// List returns the first page of a listing that has any object. The delete markers of a versioned bucket
// can make many pages before it empty. A retry by seglog continues after those.
func (s *Store) List(ctx context.Context, prefix, after string) (page []remote.Object, more bool, err error) {
	in := &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: aws.String(s.prefix + prefix)}
	if after > prefix {
		if !strings.HasPrefix(after, prefix) { // no key can follow, and SeaweedFS would list others
			return nil, false, nil
		}
		in.StartAfter = aws.String(s.prefix + after)
	}
	cursor, listing := pages.From(ctx), s.String()+"\x00"+prefix+"\x00"+after
	if token := cursor.Token(listing); token != "" {
		in.ContinuationToken = &token
	}
	for {
		out, err := s.client.ListObjectsV2(ctx, in, s.configure)
		if err != nil {
			return nil, false, s.explain(ctx, err)
		}
		if out.IsTruncated == nil { // such as a web page, which must not pass for an empty store
			return nil, false, errors.New("the answer is not an S3 listing; check the endpoint")
		}
		for _, o := range out.Contents {
			key, ok := strings.CutPrefix(aws.ToString(o.Key), s.prefix)
			if !ok || !strings.HasPrefix(key, prefix) {
				return nil, false, fmt.Errorf("%w: it lists %.300q, which is not below the prefix", remote.ErrRefused, aws.ToString(o.Key))
			}
			if key != "" && !strings.HasSuffix(key, "/") { // web consoles create these for folders
				page = append(page, remote.Object{Key: key, Size: aws.ToInt64(o.Size)})
			}
		}
		if len(page) > 0 || !*out.IsTruncated {
			return page, *out.IsTruncated, nil
		}
		if next := aws.ToString(out.NextContinuationToken); next == "" || next == aws.ToString(in.ContinuationToken) {
			return nil, false, errors.New("the listing is incomplete, and has no token for the next page")
		}
		in.ContinuationToken = out.NextContinuationToken
		cursor.Advance(listing, *in.ContinuationToken)
	}
}

// onlyContentMD5 replaces the checksum that the SDK adds to a DeleteObjects request. Some services know
// only Content-MD5, and some refuse a request with two checksums.
func onlyContentMD5(stack *middleware.Stack) error {
	// If a later SDK has other names for these steps, the request is still valid for Amazon.
	_, _ = stack.Initialize.Remove("AWSChecksum:SetupInputContext")
	_, _ = stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum")
	return smithyhttp.AddContentChecksumMiddleware(stack)
}

// Delete sends one DeleteObjects request.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	objects := make([]types.ObjectIdentifier, len(keys))
	for i, key := range keys {
		objects[i].Key = aws.String(s.prefix + key)
	}
	in := &s3.DeleteObjectsInput{Bucket: &s.bucket, Delete: &types.Delete{Objects: objects, Quiet: aws.Bool(true)}}
	out, err := s.client.DeleteObjects(ctx, in, s.configure, s3.WithAPIOptions(onlyContentMD5))
	if err != nil {
		return s.explain(ctx, err)
	}
	for _, e := range out.Errors {
		if a := (answer{code: aws.ToString(e.Code), message: aws.ToString(e.Message)}); a.code != "NoSuchKey" {
			return fmt.Errorf("%s remains: %w", strings.TrimPrefix(aws.ToString(e.Key), s.prefix), s.classify(a))
		}
	}
	return nil
}
