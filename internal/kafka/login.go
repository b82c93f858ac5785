package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/seglog/seglog/internal/vfs"
)

// This file has the logins of managed services, which need a token or AWS credentials.

// OAuth says where the tokens of the mechanism OAUTHBEARER come from: TokenFile, or else TokenURL.
type OAuth struct {
	// TokenFile has a token. It is read for each login, so another program can renew it.
	TokenFile string
	// TokenURL is the endpoint that issues tokens for the client credentials. Scope may be empty.
	TokenURL, ClientID, ClientSecret, Scope string
	// Extensions are SASL extensions, as in "logicalCluster=lkc-1,identityPoolId=pool-2".
	Extensions string
}

const tokenURLKey = "sasl.oauthbearer.token.endpoint.url"

// oauthOf reads the settings of Kafka's, librdkafka's and Strimzi's clients. `jaas` has the options of
// sasl.jaas.config.
func oauthOf(get func(key string) string, jaas map[string]string) OAuth {
	const prefix = "sasl.oauthbearer."
	o := OAuth{
		TokenFile:    jaas["oauth.access.token.location"],
		TokenURL:     cmp.Or(get(tokenURLKey), jaas["oauth.token.endpoint.uri"]),
		ClientID:     cmp.Or(get(prefix+"client.credentials.client.id"), get(prefix+"client.id"), jaas["clientId"], jaas["oauth.client.id"]),
		ClientSecret: cmp.Or(get(prefix+"client.credentials.client.secret"), get(prefix+"client.secret"), jaas["clientSecret"], jaas["oauth.client.secret"]),
		Scope:        cmp.Or(get(prefix+"scope"), jaas["scope"], jaas["oauth.scope"]),
		Extensions:   get(prefix + "extensions"),
	}
	if u, err := url.Parse(o.TokenURL); err == nil && u.Scheme == "file" {
		o.TokenFile, o.TokenURL = cmp.Or(u.Opaque, u.Path), ""
		if len(u.Path) > 2 && u.Path[2] == ':' { // a drive of Windows
			o.TokenFile = u.Path[1:]
		}
	}
	for _, option := range slices.Sorted(maps.Keys(jaas)) {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			o.Extensions = strings.TrimPrefix(o.Extensions+","+name+"="+jaas[option], ",")
		}
	}
	return o
}

func (o *OAuth) check() error {
	if _, err := o.extensions(); err != nil {
		return blame(err, "sasl.oauthbearer.extensions", jaasKey)
	}
	var err error
	switch u, invalid := url.Parse(o.TokenURL); {
	case o.TokenFile != "":
		_, err = o.readToken()
	case o.TokenURL == "":
		err = errors.New("OAUTHBEARER needs " + tokenURLKey + ": file:///PATH of a token, or the URL that issues tokens; login handlers written in Java cannot run here")
	case invalid != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "":
		err = errors.New(tokenURLKey + " must begin with https://, http:// or file://")
	case o.ClientID == "" || o.ClientSecret == "":
		return blame(errors.New("OAUTHBEARER needs a client id and a secret for its token endpoint; assertions are not supported"), jaasKey, tokenURLKey)
	}
	return blame(err, slices.Concat([]string{tokenURLKey, jaasKey}, mechanismKeys)...)
}

func (o *OAuth) extensions() (map[string]string, error) {
	all := map[string]string{}
	for pair := range strings.FieldsFuncSeq(o.Extensions, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if !ok || name == "" || name == "auth" {
			return nil, errors.New("the SASL extensions must have the form NAME=VALUE,NAME=VALUE")
		}
		all[name] = value
	}
	return all, nil
}

func (o *OAuth) readToken() (string, error) {
	text, err := vfs.ReadFile(vfs.OS, o.TokenFile, 1<<20)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
		return "", fmt.Errorf("%s must have one token as plain text, and nothing else", o.TokenFile)
	}
	return token, nil
}

// loginError says that the client has no token or credentials with which to log in.
type loginError struct{ error }

func (e *loginError) Unwrap() error { return e.error }

// mayPass marks an error that a later attempt may not meet. The format must not wrap, because a failed connection
// in the chain would be taken for one to a broker.
func mayPass(format string, args ...any) error {
	return &loginError{unreachable{fmt.Errorf(format, args...)}}
}

// mechanism follows check. The mechanism reuses a token until it is about to expire.
func (o *OAuth) mechanism(timeout time.Duration) sasl.Mechanism {
	extensions, _ := o.extensions()
	config := clientcredentials.Config{ClientID: o.ClientID, ClientSecret: o.ClientSecret, TokenURL: o.TokenURL, Scopes: strings.Fields(o.Scope)}
	tokens := config.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Timeout: timeout}))
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		if o.TokenFile != "" {
			token, err := o.readToken()
			if err != nil { // it may be being replaced
				return oauth.Auth{}, mayPass("cannot read the token: %v", err)
			}
			return oauth.Auth{Token: token, Extensions: extensions}, nil
		}
		token, err := tokens.Token()
		if err != nil {
			return oauth.Auth{}, explainTokenError(err)
		}
		return oauth.Auth{Token: token.AccessToken, Extensions: extensions}, nil
	})
}

func explainTokenError(err error) error {
	var answer *oauth2.RetrieveError
	if !errors.As(err, &answer) {
		return mayPass("cannot get a token: %.300s", err.Error())
	}
	status := answer.Response.StatusCode
	text := strings.TrimSpace(fmt.Sprintf("HTTP %d %.100s %.300s", status, answer.ErrorCode, strings.Join(strings.Fields(answer.ErrorDescription), " ")))
	if status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden {
		return &loginError{fmt.Errorf("the token endpoint refused the client id, the secret or the scope (%s)", text)}
	}
	return mayPass("cannot get a token (%s)", text)
}

// AWSCredentials gives the keys for the mechanism AWS_MSK_IAM.
type AWSCredentials interface {
	// Keys is called for each login. sessionToken may be empty.
	Keys(ctx context.Context) (accessKey, secretKey, sessionToken string, err error)
}

// awsProfileOf refuses the options of Amazon's login module that would select other credentials.
func awsProfileOf(jaas map[string]string) (string, error) {
	for _, option := range slices.Sorted(maps.Keys(jaas)) {
		if strings.HasPrefix(option, "awsRole") {
			return "", fmt.Errorf("sasl.jaas.config: %s is not supported; put role_arn into an AWS profile, and name that with awsProfileName", option)
		}
	}
	return jaas["awsProfileName"], nil
}

func iamMechanism(source AWSCredentials) sasl.Mechanism {
	return aws.ManagedStreamingIAM(func(ctx context.Context) (a aws.Auth, err error) {
		a.AccessKey, a.SecretKey, a.SessionToken, err = source.Keys(ctx)
		if err != nil {
			return a, mayPass("cannot get AWS credentials: %.400s", err.Error())
		}
		a.UserAgent = "seglog"
		return a, nil
	})
}
