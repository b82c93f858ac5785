package schema

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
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

// byID sends the subject, as Confluent's deserializers do. The registry then finds the context.
func (c *client) byID(ctx context.Context, id ID, subject string) ([]sr.SubjectSchema, error) {
	scope := canonical(subject)
	if strings.HasPrefix(subject, ":.:") { // with a subject, the registry would search other contexts too
		scope = ""
	}
	found, err := c.fetch(ctx, id, scope)
	if err != nil && !errors.Is(err, ErrTemporary) && id.Number > 0 && scope != "" {
		// Some registries refuse an id that belongs to another subject.
		scope = canonical(InContext(contextOf(subject), ""))
		found, err = c.fetch(ctx, id, scope)
	}
	if err != nil {
		return nil, err
	}
	if found.Subject == "" || found.Version < 1 {
		found.Subject = scope
		found.Version = 0
		// Not every registry tells the subject. Only references need it, for their context.
		if err := c.addSubject(ctx, &found, id, subject); errors.Is(err, ErrTemporary) && len(found.References) > 0 {
			return nil, err
		}
	}
	return []sr.SubjectSchema{found}, nil
}

func (c *client) fetch(ctx context.Context, id ID, scope string) (found sr.SubjectSchema, err error) {
	if id.Number == 0 {
		return c.schemaAt(ctx, "/schemas/guids/"+id.String())
	}
	found, err = c.schemaAt(sr.WithParams(ctx, sr.Subject(scope)), "/schemas/ids/"+id.String())
	found.ID = id.Number
	return found, err
}

// addSubject sets the subject and the version. Of several, it takes the one that is closest to `wanted`.
func (c *client) addSubject(ctx context.Context, found *sr.SubjectSchema, id ID, wanted string) error {
	if id.Number == 0 {
		var ids []sr.ContextID
		if err := c.get(ctx, "/schemas/guids/"+id.String()+"/ids", &ids); err != nil || len(ids) == 0 {
			return err
		}
		i := max(0, slices.IndexFunc(ids, func(in sr.ContextID) bool { return in.Context == contextOf(wanted) }))
		found.ID = ids[i].ID
		found.Subject = canonical(InContext(ids[i].Context, ""))
	}
	var versions []sr.SubjectVersion
	ctx = sr.WithParams(ctx, sr.Subject(found.Subject), sr.ShowDeleted)
	if err := c.get(ctx, fmt.Sprintf("/schemas/ids/%d/versions", found.ID), &versions); err != nil || len(versions) == 0 {
		return err
	}
	best := slices.MaxFunc(versions, func(a, b sr.SubjectVersion) int {
		return cmp.Or(
			cmp.Compare(relationOf(a.Subject, wanted), relationOf(b.Subject, wanted)),
			cmp.Compare(contextOf(b.Subject), contextOf(a.Subject)),
			cmp.Compare(b.Subject, a.Subject),
		)
	})
	found.Subject = canonical(InContext(contextOf(found.Subject), best.Subject))
	found.Version = best.Version
	return nil
}

func (c *client) byVersion(ctx context.Context, subject string, version int) (sr.SubjectSchema, error) {
	name := "latest"
	if version != newest {
		name = strconv.Itoa(version)
		ctx = sr.WithParams(ctx, sr.ShowDeleted) // old records may refer to a version that is deleted
	}
	found, err := c.schemaAt(ctx, "/subjects/"+url.PathEscape(subject)+"/versions/"+name)
	found.Subject = canonical(InContext(contextOf(found.Subject), subject)) // it may have been found in another context
	return found, err
}

func (c *client) hasSubject(ctx context.Context, subject string) (bool, error) {
	_, err := c.byVersion(ctx, canonical(subject), newest)
	if errors.Is(err, ErrTemporary) {
		return false, err
	}
	return err == nil, nil
}

func (c *client) schemaAt(ctx context.Context, path string) (found sr.SubjectSchema, err error) {
	err = c.get(ctx, path, &found)
	if err == nil && found.Schema.Schema == "" {
		err = errors.New("the registry's answer has no schema")
	}
	return found, err
}

// get makes no request for RetryAfter after one has got no answer.
func (c *client) get(ctx context.Context, path string, into any) error {
	c.mu.Lock()
	down, since := c.down, c.since
	c.mu.Unlock()
	if time.Since(since) < RetryAfter {
		return down
	}
	err := c.api.Do(ctx, http.MethodGet, path, nil, into)
	var refusal *sr.ResponseError
	var failure *url.Error
	switch {
	case err == nil || ctx.Err() != nil:
		return err
	case errors.As(err, &refusal):
		return refusalError(refusal)
	case errors.As(err, new(*json.UnmarshalTypeError)), errors.As(err, new(*http.MaxBytesError)):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case !errors.As(err, &failure): // a truncated answer, or the page of a proxy
		return fmt.Errorf("%w: %w", ErrTemporary, err)
	}
	kind := ErrTemporary
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		kind = ErrUnavailable
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = fmt.Errorf("%w: %w", kind, failure.Err)
	c.since = time.Now()
	return c.down
}

func refusalError(refusal *sr.ResponseError) error {
	kind := ErrUnavailable
	switch status := refusal.StatusCode; {
	case refusal.ErrorCode/100 == http.StatusNotFound:
		return fmt.Errorf("%w in the registry", ErrUnknown)
	case status == http.StatusNotImplemented:
	case status >= 500, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		kind = ErrTemporary
	}
	return fmt.Errorf("%w: it answers %d %s: %.100q", kind, refusal.StatusCode, http.StatusText(refusal.StatusCode), refusal.Error())
}

func (c *client) reconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if failure := net.Error(nil); !errors.As(c.down, &failure) || !failure.Timeout() {
		c.since = time.Time{}
	}
}
