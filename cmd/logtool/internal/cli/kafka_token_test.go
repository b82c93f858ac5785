package cli

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/s3test"
)

const tokenLogin = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
	"sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "

// issue answers with a token, and without expires_in.
func issue(w http.ResponseWriter, token string) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token":%q}`, token)
}

func credentialsFile(t *testing.T, issuer, more string) string {
	return writeClientFile(t, "client.properties", tokenLogin+`oauth.token.endpoint.uri="`+issuer+`" oauth.client.id=app oauth.client.secret=hush `+more)
}

func TestATokenIsReusedUntilItsOwnExpiry(t *testing.T) {
	from, _ := twoSides(t)
	from.add(0, 3)
	for _, lifetime := range []time.Duration{time.Hour, 0} {
		var issued, logins atomic.Int64
		issuer := s3test.Serve(t, func(w http.ResponseWriter, _ *http.Request) {
			issued.Add(1)
			issue(w, "e30."+base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(lifetime).Unix()))+".")
		})
		url := withLogin(t, from, "OAUTHBEARER", func(string) bool { return logins.Add(1) > 0 })
		succeeds(t, "cat", url+"/orders", "--client-config", credentialsFile(t, string(issuer), ";"))
		require.Greater(t, logins.Load(), int64(1))
		require.Equal(t, lifetime > 0, issued.Load() == 1, "%d tokens for %d logins", issued.Load(), logins.Load())
	}
}

// The token is revoked just before a request, whose connection is closed. Kafka refuses a token with a message,
// which is the case without an error code.
func TestARefusedTokenIsReplaced(t *testing.T) {
	effort.Slow(t)
	for _, kind := range []kmsg.Key{kmsg.Metadata, kmsg.Produce, kmsg.ListOffsets} {
		for _, code := range []int16{0, kerr.SaslAuthenticationFailed.Code, kerr.IllegalSaslState.Code} {
			t.Run(fmt.Sprint(kind.Name(), code), func(t *testing.T) {
				t.Parallel()
				from, to := twoSides(t)
				from.add(0, 3)
				var seen, refusals atomic.Int64
				var revoked atomic.Bool
				issuer := s3test.Serve(t, func(w http.ResponseWriter, _ *http.Request) { issue(w, fmt.Sprint("second-", revoked.Load())) })
				url := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
					switch req := req.(type) {
					case *kmsg.SASLHandshakeRequest:
						return req.ResponseKind()
					case *kmsg.SASLAuthenticateRequest:
						resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
						if revoked.Load() && strings.Contains(string(req.SASLAuthBytes), "second-false") {
							refusals.Add(1)
							resp.ErrorCode, resp.SASLAuthBytes = code, []byte(`{"status":"invalid_token"}`)
						}
						return resp
					}
					if req.Key() == kind.Int16() && seen.Add(1) == 3 {
						revoked.Store(true)
						return nil
					}
					return pass()
				})
				succeeds(t, "copy", from.path(), url, "--client-config", credentialsFile(t, string(issuer), ";"))
				require.Positive(t, refusals.Load())
				require.Equal(t, from.records(), to.records())
			})
		}
	}
}

func TestEachLoginOptionIsHonouredOrNamed(t *testing.T) {
	url := withLogin(t, newSide(t), "OAUTHBEARER", func(message string) bool { return message == "n,,\x01auth=Bearer a.b.c\x01pool=7\x01\x01" })
	issuer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("audience") != "kafka" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		issue(w, "a.b.c")
	}))
	defer issuer.Close()
	authority := writeClientFile(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw})))
	authority = strings.ReplaceAll(authority, `\`, "/")
	const audience = "oauth.sasl.extension.pool=7 oauth.audience=kafka "
	trust := `oauth.ssl.truststore.type=PEM oauth.ssl.truststore.location="` + authority + `" `
	for _, c := range []struct {
		options, stderr string
		works           bool
	}{
		{audience + trust + ";\nsasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler", "", true},
		{audience + ";\nhttps.ca.location=" + authority, "", true},
		{"oauth.sasl.extension.pool=7 oauth.access.token=a.b.c;", "", true},
		{audience + trust + "oauth.read.timeout.seconds=9;\nsasl.login.class=a.B", "have no effect: oauth.read.timeout.seconds, sasl.login.class\n", true},
		{trust + "oauth.refresh.token=hush;", "(HTTP 403); these login options are not supported: oauth.refresh.token\n", false},
		{audience + "oauth.ssl.truststore.location=a.p12;", "not supported: oauth.ssl.truststore.location\n", false},
		{audience + ";\nhttps.ca.location=absent.pem", "line 4: open absent.pem", false},
	} {
		got := run(t, "ls", url, "--client-config", credentialsFile(t, issuer.URL, c.options))
		assert.Equal(t, c.works, got.status == 0, "%s\n%s", c.options, got.stderr)
		assert.Contains(t, got.stderr, c.stderr, c.options)
		assert.Equal(t, strings.Contains(c.stderr, "no effect") || strings.Contains(c.stderr, "not supported"), strings.Contains(got.stderr, "warning"), got.stderr)
		assert.NotContains(t, got.stderr, "hush")
	}
}
