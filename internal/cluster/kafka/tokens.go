package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// errTokenRefused ends Connect. A later call repeats its request, because the next token may be accepted.
var errTokenRefused = errors.New("the broker refused the token: it has expired, or has the wrong issuer, audience, scope or extensions")

// minTokenAge is how long a refused token is still used. It limits the requests to the token endpoint while the
// brokers refuse every token.
const minTokenAge = time.Second

// tokenLogin is the mechanism OAUTHBEARER. It reuses a token from the endpoint until the token is about to expire,
// or a broker refuses it.
type tokenLogin struct {
	OAuth
	endpoint clientcredentials.Config
	http     *http.Client

	mu       sync.Mutex
	token    string
	obtained time.Time
	renewAt  time.Time // zero if the token's lifetime is unknown
}

// login follows check.
func (o *OAuth) login(timeout time.Duration) (*tokenLogin, error) {
	l := &tokenLogin{OAuth: *o, http: &http.Client{Timeout: timeout}}
	l.endpoint = clientcredentials.Config{ClientID: o.ClientID, ClientSecret: o.ClientSecret, TokenURL: o.TokenURL, Scopes: strings.Fields(o.Scope)}
	if o.Audience != "" {
		l.endpoint.EndpointParams = url.Values{"audience": {o.Audience}}
	}
	authorities, err := o.CA.authorities()
	if authorities != nil {
		l.http.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: authorities}, DisableKeepAlives: true}
	}
	return l, err
}

func (*tokenLogin) Name() string { return OAuthBearer }

func (l *tokenLogin) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	token, err := l.currentToken(ctx)
	if err != nil {
		return nil, nil, err
	}
	extensions, _ := l.extensions()
	_, message, err := oauth.Auth{Token: token, Extensions: extensions}.AsMechanism().Authenticate(ctx, host)
	return l, message, err
}

// Challenge implements sasl.Session. Kafka answers an accepted token with an empty message (RFC 7628).
func (l *tokenLogin) Challenge(answer []byte) (done bool, _ []byte, err error) {
	if len(answer) > 0 {
		l.expire()
		return false, nil, again{errTokenRefused}
	}
	return true, nil, nil
}

// OnBrokerConnect implements kgo.HookBrokerConnect. Some brokers refuse a token with an error code, which does not
// reach Challenge.
func (l *tokenLogin) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if isLoginRefusal(err) {
		l.expire()
	}
}

// explain returns the error of Challenge in place of such an error code. The receiver is nil for other mechanisms.
func (l *tokenLogin) explain(err error) error {
	if l != nil && isLoginRefusal(err) {
		return again{errTokenRefused}
	}
	return err
}

// isLoginRefusal includes Kafka's answer to a second login within a second on one connection. franz-go logs in that
// often when its token is about to expire.
func isLoginRefusal(err error) bool {
	return errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, kerr.IllegalSaslState)
}

func (l *tokenLogin) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if soon := l.obtained.Add(minTokenAge); l.renewAt.IsZero() || soon.Before(l.renewAt) {
		l.renewAt = soon
	}
}

func (l *tokenLogin) currentToken(ctx context.Context) (string, error) {
	if l.TokenFile != "" {
		token, err := l.readToken()
		if err != nil { // it may be being replaced
			return "", mayPass("cannot read the token: %v", err)
		}
		return token, nil
	}
	if l.Token != "" {
		return l.Token, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.token != "" && (l.renewAt.IsZero() || time.Now().Before(l.renewAt)) {
		return l.token, nil
	}
	issued, err := l.endpoint.Token(context.WithValue(ctx, oauth2.HTTPClient, l.http))
	if err != nil {
		return "", explainTokenError(err)
	}
	l.token, l.obtained, l.renewAt = issued.AccessToken, time.Now(), time.Time{}
	for _, expiry := range []time.Time{issued.Expiry, expiryOf(l.token)} {
		// Kafka's client also renews a token after 80% of its lifetime.
		if at := l.obtained.Add(expiry.Sub(l.obtained) / 5 * 4); !expiry.IsZero() && at.Compare(cmp.Or(l.renewAt, at)) <= 0 {
			l.renewAt = at
		}
	}
	return l.token, nil
}

// expiryOf returns the claim "exp" of a JSON Web Token, or the zero time if the token has none.
func expiryOf(token string) time.Time {
	_, rest, _ := strings.Cut(token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(payload, "="))
	var claims struct{ Exp float64 }
	if err != nil || json.Unmarshal(text, &claims) != nil || claims.Exp <= 0 || claims.Exp > 1e12 {
		return time.Time{}
	}
	return time.UnixMilli(int64(claims.Exp * 1000))
}

func explainTokenError(err error) error {
	var answer *oauth2.RetrieveError
	if !errors.As(err, &answer) {
		return mayPass("cannot get a token: %.300s", err.Error())
	}
	status := answer.Response.StatusCode
	text := strings.TrimSpace(fmt.Sprintf("HTTP %d %.100s %.300s", status, answer.ErrorCode, strings.Join(strings.Fields(answer.ErrorDescription), " ")))
	if status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden {
		return &loginError{fmt.Errorf("the token endpoint refused the client id, the secret, the scope or the audience (%s)", text)}
	}
	return mayPass("cannot get a token (%s)", text)
}
