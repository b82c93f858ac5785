package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Google Cloud Storage accepts If-None-Match in a PUT, and ignores it. It has a header of its own instead.
// It may refuse that header beside the x-amz headers of an AWS signature. Uploads then get Google's
// signature, which is the same algorithm with other names.

// mixedHeaders is Google's error code for a request with both x-amz and x-goog headers.
const mixedHeaders = "ExcessHeaderValues"

func isGoogleEndpoint(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && strings.HasSuffix(strings.TrimSuffix(strings.ToLower(u.Hostname()), "."), ".googleapis.com")
}

// isGoogleAnswer recognizes Google also through a private endpoint or a proxy.
func isGoogleAnswer(h http.Header) bool {
	return h.Get("X-Guploader-Uploadid") != "" || h.Get("Server") == "UploadServer"
}

func hasGoogleKey(signed *http.Request) bool {
	return strings.Contains(signed.Header.Get("Authorization"), " Credential=GOOG")
}

func useGooglesCondition(r *http.Request) {
	r.Header.Del("If-None-Match")
	r.Header.Set("X-Goog-If-Generation-Match", "0")
}

// signForGoogle signs a PUT with GOOG4-HMAC-SHA256. The signature covers the body through Content-MD5.
func signForGoogle(r *http.Request, keys aws.Credentials, now time.Time) {
	const algorithm, payload = "GOOG4-HMAC-SHA256", "UNSIGNED-PAYLOAD"
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			r.Header.Del(name)
		}
	}
	stamp := now.UTC().Format("20060102T150405Z")
	r.Header.Set("X-Goog-Content-Sha256", payload)
	r.Header.Set("X-Goog-Date", stamp)
	r.URL.RawQuery = "" // it has only the SDK's name of the operation
	if r.Host == "" {
		r.Host = r.URL.Host
	}

	names := []string{"content-md5", "host", "x-goog-content-sha256", "x-goog-date", "x-goog-if-generation-match"}
	var headers strings.Builder
	for _, name := range names {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		fmt.Fprintf(&headers, "%s:%s\n", name, value)
	}
	signed := strings.Join(names, ";")
	request := sha256.Sum256([]byte(strings.Join([]string{r.Method, r.URL.EscapedPath(), "", headers.String(), signed, payload}, "\n")))
	scope := stamp[:len("20060102")] + "/auto/storage/goog4_request"
	text := strings.Join([]string{algorithm, stamp, scope, hex.EncodeToString(request[:])}, "\n")

	// The parts of the scope derive the key, and the last step gives the signature.
	sum := []byte("GOOG4" + keys.SecretAccessKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, keys.AccessKeyID, scope, signed, sum))
}
