package s3test

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// Profile is how a provider differs from the zero value, which accepts every well-formed request.
type Profile struct {
	// Signatures checks the signature of each request against SecretKey.
	Signatures bool
	// Versioned leaves a delete marker for a deleted key. Markers take up room in the pages of a listing.
	Versioned bool
	// ObjectLock is a bucket with default retention, which refuses an upload without a checksum.
	ObjectLock bool
	// BucketLock keeps every object, as R2 does within the period of a lock rule. It refuses to replace or delete
	// an object, and does so before it evaluates a condition.
	BucketLock bool
	// DeletesNeedMD5 refuses a deletion without Content-MD5.
	DeletesNeedMD5 bool
	// OneChecksum refuses a request with two checksums, or with one in a trailer.
	OneChecksum bool
	// Unconditional ignores If-None-Match, and ConditionsRefused refuses it.
	Unconditional, ConditionsRefused bool
	// Google changes Accept-Encoding before it checks a signature, and has its own header for conditions.
	// With OneHeaderFamily it also refuses a request that has both x-amz and x-goog headers.
	Google, OneHeaderFamily bool
}

// These profiles model what the providers document and their users report. docs/reference/object-stores.md lists them.
var (
	Amazon       = Profile{Signatures: true, DeletesNeedMD5: true}
	AmazonLocked = Profile{Signatures: true, DeletesNeedMD5: true, Versioned: true, ObjectLock: true}
	Google       = Profile{Signatures: true, Unconditional: true, Google: true, OneHeaderFamily: true}
	CloudflareR2 = Profile{Signatures: true, OneChecksum: true}
	LockedR2     = Profile{Signatures: true, OneChecksum: true, BucketLock: true}
	BackblazeB2  = Profile{Signatures: true, Versioned: true, ConditionsRefused: true}
	Garage       = Profile{Signatures: true, Unconditional: true}
)

func (p Profile) onlyIfAbsent(r *http.Request) bool {
	return r.Header.Get("If-None-Match") == "*" && !p.Unconditional || r.Header.Get("X-Goog-If-Generation-Match") == "0" && p.Google
}

// refusal returns the error for a request, or 0.
func (p Profile) refusal(r *http.Request, body []byte) (status int, code string) {
	count := func(prefix string) (n int) {
		for name := range r.Header {
			if strings.HasPrefix(name, prefix) {
				n++
			}
		}
		return n
	}
	if p.Google {
		r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
	}
	sum, given := md5.Sum(body), r.Header.Get("Content-Md5")
	checksums := count("Content-Md5") + count("X-Amz-Checksum-") + count("X-Amz-Trailer")
	switch {
	case p.OneHeaderFamily && count("X-Amz-") > 0 && count("X-Goog-") > 0:
		return http.StatusBadRequest, "ExcessHeaderValues"
	case p.Signatures && !p.hasValidSignature(r):
		return http.StatusForbidden, "SignatureDoesNotMatch"
	case given != "" && given != base64.StdEncoding.EncodeToString(sum[:]):
		return http.StatusBadRequest, "BadDigest"
	case p.ObjectLock && r.Method == http.MethodPut && checksums == 0,
		p.DeletesNeedMD5 && r.Method == http.MethodPost && given == "",
		p.OneChecksum && (checksums > 1 || count("X-Amz-Trailer") > 0):
		return http.StatusBadRequest, "InvalidRequest"
	case p.ConditionsRefused && count("If-None-Match") > 0:
		return http.StatusNotImplemented, "NotImplemented"
	}
	return 0, ""
}

var authorization = regexp.MustCompile(`^(AWS4|GOOG4)-HMAC-SHA256 Credential=[^/]+/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)$`)

// hasValidSignature checks version 4 of Amazon's signature, and Google's variant of it.
func (p Profile) hasValidSignature(r *http.Request) bool {
	match := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil || match[1] == "GOOG4" && !p.Google {
		return false
	}
	scheme, scope, signed := match[1], match[2], strings.Split(match[3], ";")
	family := map[string]string{"AWS4": "X-Amz-", "GOOG4": "X-Goog-"}[scheme]
	for name := range r.Header {
		if strings.HasPrefix(name, family) && !strings.Contains(";"+match[3]+";", ";"+strings.ToLower(name)+";") {
			return false
		}
	}
	lines := []string{r.Method, r.URL.EscapedPath(), strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")}
	for _, name := range signed {
		value := map[string]string{"host": r.Host, "content-length": strconv.FormatInt(r.ContentLength, 10)}[name]
		if value == "" {
			value = r.Header.Get(name)
		}
		lines = append(lines, name+":"+value)
	}
	request := sha256.Sum256([]byte(strings.Join(append(lines, "", match[3], r.Header.Get(family+"Content-Sha256")), "\n")))
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	key := []byte(scheme + SecretKey)
	for part := range strings.SplitSeq(scope, "/") {
		key = sign(key, part)
	}
	text := scheme + "-HMAC-SHA256\n" + r.Header.Get(family+"Date") + "\n" + scope + "\n" + hex.EncodeToString(request[:])
	return strings.HasSuffix(scope, "/"+strings.ToLower(scheme)+"_request") && hex.EncodeToString(sign(key, text)) == match[4]
}
