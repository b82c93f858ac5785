package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// answer is an error that the service has sent.
type answer struct {
	status        int // 0 for one key of a DeleteObjects request
	code, message string
	region        string // of the bucket, if the service names it
}

// fromS3 reports whether the answer has an error code of S3. For any other answer, such as a proxy's page,
// the SDK makes up a code from the status.
func (a answer) fromS3() bool {
	return a.code != "" && a.code != strings.ReplaceAll(http.StatusText(a.status), " ", "")
}

// isLocked reports whether a retention rule of the bucket forbids replacing or deleting the object. The first
// code is Cloudflare's, and the others are Google's.
func (a answer) isLocked() bool {
	return a.code == "ObjectLockedByBucketPolicy" || a.code == "RetentionPolicyNotMet" || a.code == "ObjectUnderActiveHold"
}

// answerIn returns the zero value unless err is an answer of S3 with the status of an error.
func answerIn(err error) (a answer) {
	var call, inner *smithy.OperationError
	var response *smithyhttp.ResponseError
	if !errors.As(err, &call) || errors.As(call.Err, &inner) { // an inner call fetches credentials
		return a
	}
	if !errors.As(err, &response) || response.Response == nil || response.Response.Response == nil || response.HTTPStatusCode() < 300 {
		return a
	}
	a.status, a.region = response.HTTPStatusCode(), response.Response.Header.Get("X-Amz-Bucket-Region")
	if api := smithy.APIError(nil); errors.As(err, &api) {
		a.code, a.message = api.ErrorCode(), api.ErrorMessage()
	}
	return a
}

func (a answer) String() string {
	text := fmt.Sprintf("%.100s", a.code)
	if a.status != 0 {
		text = strings.TrimSpace(fmt.Sprintf("HTTP %d %s", a.status, text))
	}
	if a.message != "" && !strings.EqualFold(strings.ReplaceAll(strings.TrimSuffix(a.message, "."), " ", ""), a.code) {
		text += fmt.Sprintf(": %.400s", strings.Join(strings.Fields(a.message), " "))
	}
	return text
}

// explain turns an error of the SDK into a short one that names the cause.
func (s *Store) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if a := answerIn(err); a.status != 0 {
		return s.classify(a)
	}
	if errors.Is(err, errWebPage) {
		return errWebPage
	}
	var call, inner *smithy.OperationError
	var transport *url.Error
	var certificate *tls.CertificateVerificationError
	switch {
	case ctx.Err() != nil:
		return waiting.Err(ctx)
	case !errors.As(err, &call):
		return err
	case errors.As(call.Err, &inner):
		return fmt.Errorf("cannot get AWS credentials: %w", inner)
	case errors.As(err, &certificate):
		return fmt.Errorf("%w: %w; AWS_CA_BUNDLE names a file with other authorities", remote.ErrRefused, certificate)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%w: the endpoint begins with https://, but the server has no TLS", remote.ErrRefused)
	case errors.As(err, &transport):
		return fmt.Errorf("the request failed: %w", transport.Err)
	}
	return call.Err
}

// classify marks the answers that will be the same until a setting changes.
func (s *Store) classify(a answer) error {
	if a.isLocked() {
		return fmt.Errorf("%w: a retention rule of the bucket locks the object (%v)", remote.ErrRefused, a)
	}
	var cause string
	switch a.code {
	case "ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired":
		if cache, ok := s.credentials.(invalidator); ok {
			cache.Invalidate()
		}
		return fmt.Errorf("the credentials have expired (%v)", a)
	case "RequestTimeTooSkewed", "RequestExpired":
		return fmt.Errorf("the clock of this machine is wrong (%v)", a)
	case "NoSuchBucket":
		cause = "the bucket " + s.bucket + " does not exist"
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken":
		cause = "the credentials are wrong"
	case "AccessDenied":
		cause = "access is denied"
	case "AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion", "InvalidRegionName":
		cause = s.wrongRegion(a)
	case "InvalidObjectState":
		cause = "the object is in an archive storage class; restore it, and remove the lifecycle rule"
	case "InvalidBucketName", "InvalidArgument", "InvalidRequest", "ExcessHeaderValues", "EntityTooLarge", "KeyTooLongError":
		cause = "it does not accept this request"
	default:
		switch a.status {
		case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
			if !a.fromS3() && a.region == "" {
				return notFromS3(a)
			}
			cause = s.wrongRegion(a)
		case http.StatusUnauthorized, http.StatusForbidden:
			cause = "access is denied"
		case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
			if !a.fromS3() && a.status != http.StatusNotImplemented {
				return notFromS3(a)
			}
			cause = "it does not know this request; check the endpoint"
		case http.StatusRequestEntityTooLarge:
			cause = "it, or a proxy, limits the size of a request"
		default:
			return errors.New(a.String())
		}
	}
	return fmt.Errorf("%w: %s (%v)", remote.ErrRefused, cause, a)
}

// notFromS3 returns a retriable error, because a proxy gives such answers during an outage of the service.
func notFromS3(a answer) error {
	return fmt.Errorf("the answer is not from an S3 service; if this lasts, check the endpoint (%v)", a)
}

func (s *Store) wrongRegion(a answer) string {
	if region := s.client.Options().Region; a.region != "" && a.region != region {
		return fmt.Sprintf("the bucket is not in the region %s; set AWS_REGION=%.50s", region, a.region)
	}
	return "the bucket has another region or endpoint; check AWS_REGION and AWS_ENDPOINT_URL"
}
