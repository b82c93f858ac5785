package schema

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

// requestTimeout keeps a page from waiting long for a registry that is down.
const requestTimeout = 3 * time.Second

// client is the source of a running registry.
type client struct {
	api *sr.Client

	mu    sync.Mutex
	down  error // the last failure that was not about one schema
	since time.Time
}

// Connect returns the registry at a URL, which may have a user and a password. It makes no request.
func Connect(u url.URL, config *tls.Config) (*Registry, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = config
	opts := []sr.ClientOpt{sr.UserAgent("logtool"), sr.HTTPClient(&http.Client{Transport: limited{transport}, Timeout: requestTimeout})}
	if u.User != nil {
		password, _ := u.User.Password()
		opts = append(opts, sr.BasicAuth(u.User.Username(), password))
	}
	u.User = nil // errors quote the URL
	api, err := sr.NewClient(append(opts, sr.URLs(u.String()))...)
	if err != nil {
		return nil, err
	}
	return &Registry{source: &client{api: api}}, nil
}

// limited bounds the size of responses.
type limited struct{ http.RoundTripper }

func (l limited) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := l.RoundTripper.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxSchemaBytes)
	}
	return resp, err
}

func (c *client) byID(ctx context.Context, id ID) (sr.Schema, error) {
	found, err := c.ask(ctx, func() (found sr.SubjectSchema, err error) {
		if id.Number == 0 {
			return c.api.SchemaByGUID(ctx, id.String())
		}
		found.Schema, err = c.api.SchemaByID(ctx, id.Number)
		return found, err
	})
	return found.Schema, err
}

func (c *client) byVersion(ctx context.Context, subject string, version int) (sr.SubjectSchema, error) {
	if version != newest { // old records may refer to a version that is deleted
		ctx = sr.WithParams(ctx, sr.ShowDeleted)
	}
	return c.ask(ctx, func() (sr.SubjectSchema, error) { return c.api.SchemaByVersion(ctx, subject, version) })
}

// ask makes no request for RetryAfter after one has got no answer.
func (c *client) ask(ctx context.Context, request func() (sr.SubjectSchema, error)) (found sr.SubjectSchema, err error) {
	c.mu.Lock()
	down, since := c.down, c.since
	c.mu.Unlock()
	if time.Since(since) < RetryAfter {
		return found, down
	}
	found, err = request()
	var refusal *sr.ResponseError
	var failure *url.Error
	switch {
	case err == nil && found.Schema.Schema == "":
		return found, errors.New("the registry's answer has no schema")
	case err == nil || ctx.Err() != nil:
		return found, err
	case errors.As(err, &refusal) && refusal.ErrorCode/100 == http.StatusNotFound:
		return found, fmt.Errorf("%w in the registry", ErrUnknown)
	case refusal != nil:
		return found, fmt.Errorf("%w: it answers %d %s: %.100q", ErrUnavailable, refusal.StatusCode, http.StatusText(refusal.StatusCode), refusal.Error())
	case !errors.As(err, &failure):
		return found, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down, c.since = fmt.Errorf("%w: %w", ErrUnavailable, failure.Err), time.Now()
	return found, c.down
}
