package website

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
)

// This file refuses the requests that a browser makes for another site.
//
// A browser names the origin of a request in Sec-Fetch-Site, but only over HTTPS and on loopback. Elsewhere
// the header Origin is compared with Host, which a proxy may have changed. So each form also has a token.

// Token returns a value that only a page of this console can give to this user's browser.
func (s *Site) Token(user string) string {
	sum := hmac.New(sha256.New, []byte(s.secret))
	sum.Write([]byte(user))
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// ErrOrigin is the error of CheckOrigin.
var ErrOrigin = errors.New("the form is from another site, or from before a restart; load its page again")

// CheckOrigin refuses a form of another site.
func (s *Site) CheckOrigin(r *http.Request, user string) error {
	if new(http.CrossOriginProtection).Check(r) == nil {
		return nil
	}
	if r.Header.Get("Sec-Fetch-Site") == "" && hmac.Equal([]byte(r.PostFormValue("token")), []byte(s.Token(user))) {
		return nil
	}
	return ErrOrigin
}

// IsEmbedded reports whether a browser wants a page as an image, a script or another part of a page. Such a request
// could start a search or a check that nobody has asked for. A link from another site may be followed.
func IsEmbedded(r *http.Request) bool {
	switch accept := r.Header.Get("Accept"); r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "":
		return strings.HasPrefix(accept, "image/") || strings.HasPrefix(r.UserAgent(), "Mozilla/") && accept != "" && !strings.Contains(accept, "text/html")
	}
	return r.Header.Get("Sec-Fetch-Dest") != "document"
}
