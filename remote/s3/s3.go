// Package s3 is a [remote.Store] in a bucket of Amazon S3 or of a compatible service. The service
// must honor If-None-Match in a PUT.
//
// The store needs the permissions s3:PutObject, s3:GetObject and s3:DeleteObject below its prefix,
// and s3:ListBucket. It makes no multipart uploads, so a killed process leaves no parts.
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
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/seglog/seglog/remote"
)

// Store holds its objects below a prefix of a bucket.
type Store struct {
	client *s3.Client
	bucket string
	prefix string // empty, or with a slash at the end
}

var _ remote.Store = (*Store)(nil)

// continueThreshold is the size from which a PUT waits for "100 Continue". That costs a round trip,
// and saves sending a body that the service rejects.
const continueThreshold = 4 << 20

// New returns the store below prefix in a bucket, for a program that has its own client. prefix may
// be empty. The store's requests do not use the client's retries and optional checksums.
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
		return &Store{client, bucket, ""}, nil
	case prefix == "." || !fs.ValidPath(prefix) || strings.ContainsFunc(prefix, unicode.IsControl):
		return nil, fmt.Errorf(`invalid prefix %.300q: want names between single slashes, without "." and ".." and control characters`, prefix)
	}
	return &Store{client, bucket, prefix + "/"}, nil
}

// String returns the store's s3 URL.
func (s *Store) String() string {
	return (&url.URL{Scheme: "s3", Host: s.bucket, Path: strings.TrimSuffix("/"+s.prefix, "/")}).String()
}

// oneAttempt leaves retries to the caller. It also turns off the SDK's optional checksums, which
// several services reject. The objects have their own.
func oneAttempt(o *s3.Options) {
	o.Retryer = aws.NopRetryer{}
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.ContinueHeaderThresholdBytes = continueThreshold
}

// Create sends one conditional PUT. It reads body once, as it sends it, so the signature does not
// cover the body.
func (s *Store) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	in := &s3.PutObjectInput{Bucket: &s.bucket, Key: aws.String(s.prefix + key), ContentLength: &size, IfNoneMatch: aws.String("*")}
	sent := &upload{from: io.LimitReader(body, size)}
	if size > 0 {
		in.Body = sent
	}
	_, err := s.client.PutObject(ctx, in, oneAttempt, s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	switch a := answerIn(err); {
	case a.status == http.StatusPreconditionFailed:
		return remote.ErrExists
	case a.status == 0 && err != nil && sent.healthy.Load():
		// A server that rejects a PUT may close the connection while the body arrives. Its answer
		// is then lost, in every attempt, so ask for the cause.
		if r, cause := s.Read(ctx, key, 0, 1); cause == nil {
			_ = r.Close()
			return remote.ErrExists
		} else if errors.Is(cause, remote.ErrRefused) {
			return cause
		}
	case a.status == http.StatusNotImplemented:
		return fmt.Errorf("%w: it does not support conditional writes (If-None-Match), so it cannot keep a second writer out (%v)", remote.ErrRefused, a)
	}
	return s.explain(ctx, err)
}

// upload is the body of a PUT.
type upload struct {
	from    io.Reader
	healthy atomic.Bool // reading has begun, and has not failed
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.from.Read(p)
	failed := err != nil && err != io.EOF
	if u.healthy.Store(!failed); failed {
		n = 0 // these bytes could complete the object
	}
	return n, err
}

// Read sends one GET for a range.
func (s *Store) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	span := fmt.Sprintf("bytes=%d-", position)
	if length < math.MaxInt64-position {
		span += fmt.Sprint(position + length - 1)
	}
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: aws.String(s.prefix + key), Range: &span}, oneAttempt)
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
	if d.left -= int64(n); d.left == 0 {
		return n, nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the connection was closed %d bytes before the end of the answer", d.left)
	}
	return n, err
}

// List returns the first page of a listing that has any object.
func (s *Store) List(ctx context.Context, prefix, after string) (page []remote.Object, more bool, err error) {
	in := &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: aws.String(s.prefix + prefix)}
	if after > prefix {
		if !strings.HasPrefix(after, prefix) { // no key can follow, and SeaweedFS would list others
			return nil, false, nil
		}
		in.StartAfter = aws.String(s.prefix + after)
	}
	for {
		out, err := s.client.ListObjectsV2(ctx, in, oneAttempt)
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
	}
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
	// This request needs a checksum, and some services know only Content-MD5.
	out, err := s.client.DeleteObjects(ctx, in, oneAttempt, s3.WithAPIOptions(smithyhttp.AddContentChecksumMiddleware))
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
