package s3

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// configure sets the options of one request. It leaves retries to the caller, and turns off the SDK's
// optional checksums, which several services reject.
func (s *Store) configure(o *s3.Options) {
	o.Retryer = aws.NopRetryer{}
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.ContinueHeaderThresholdBytes = continueThreshold
	o.HTTPClient, o.Credentials = sender{s}, s.credentials
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("seglog", s.beforeSigning), "Signing", middleware.Before)
	})
}

// beforeSigning leaves Accept-Encoding out of the signature, because Google and some proxies change that
// header. The sender adds it again.
func (s *Store) beforeSigning(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	r := in.Request.(*smithyhttp.Request)
	r.Header.Del("Accept-Encoding")
	if r.Method == http.MethodPut && s.google.Load() {
		useGooglesCondition(r.Request)
	}
	return next.HandleFinalize(ctx, in)
}

// errWebPage is an answer that says "OK" for a proxy, and proves nothing about the store.
var errWebPage = errors.New("the answer is a web page, and not from an S3 service; if this lasts, check the endpoint")

// sender sends a request, and looks at who has answered.
type sender struct{ store *Store }

func (s sender) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Accept-Encoding", "identity")
	if r.Method == http.MethodPut && s.store.googleSignature.Load() {
		keys, err := s.store.credentials.Retrieve(r.Context())
		if err != nil {
			return nil, err
		}
		signForGoogle(r, keys, time.Now())
	}
	response, err := s.store.http.Do(r)
	if err != nil {
		return response, err
	}
	if isGoogleAnswer(response.Header) || hasGoogleKey(r) {
		s.store.google.Store(true)
	}
	// Google gives that type to its empty answer to a PUT.
	if h := response.Header; response.StatusCode == http.StatusOK && strings.HasPrefix(h.Get("Content-Type"), "text/html") && response.ContentLength != 0 {
		_ = response.Body.Close()
		return nil, errWebPage
	}
	return response, nil
}

// withoutHTTP2 returns a client with the same settings that uses only HTTP/1.1. There, cancelling a stalled
// request closes its connection. With HTTP/2 all later requests would wait on the same silent connection.
func withoutHTTP2(client s3.HTTPClient) s3.HTTPClient {
	switch c := client.(type) {
	case *awshttp.BuildableClient:
		return c.WithTransportOptions(useHTTP1)
	case *http.Client:
		transport := c.Transport
		if transport == nil {
			transport = http.DefaultTransport
		}
		if t, ok := transport.(*http.Transport); ok {
			other, t := *c, t.Clone()
			useHTTP1(t)
			other.Transport = t
			return &other
		}
	}
	return client
}

func useHTTP1(t *http.Transport) {
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.TLSNextProto = nil
	if config := t.TLSClientConfig; config != nil {
		config.NextProtos = slices.DeleteFunc(slices.Clone(config.NextProtos), func(p string) bool { return p == "h2" })
	}
}
