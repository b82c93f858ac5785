package website

import (
	"net/http"
	"regexp"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// This file serves the console under Options.BasePath. All other code writes URLs as if it were at "/".

var plainPath = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*$`)

// cleanBasePath returns a path such as "/kafka", or "".
func (o *Options) cleanBasePath() (string, error) {
	path := strings.TrimSuffix("/"+strings.Trim(o.BasePath, "/"), "/")
	if !plainPath.MatchString(path) {
		return "", app.UsageErrorf("--%sbase-path is %.100q, want a path such as /kafka", o.FlagPrefix, o.BasePath)
	}
	return path, nil
}

// stripBasePath removes the path from a request, unless the proxy has done that.
func (s *Site) stripBasePath(next http.Handler) http.Handler {
	stripped := http.StripPrefix(s.BasePath, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == s.BasePath:
			http.Redirect(w, r, s.BasePath+"/", http.StatusSeeOther)
		case strings.HasPrefix(r.URL.Path, s.BasePath+"/"):
			stripped.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// linkAttribute cannot match a user's text, because html/template escapes its quotation marks.
var linkAttribute = regexp.MustCompile(`\s(?:href|src|action|formaction|data-follow|data-continue)="/`)

// AddBasePath puts the path before the links of a page.
func (s *Site) AddBasePath(page []byte) []byte {
	if s.BasePath == "" {
		return page
	}
	return linkAttribute.ReplaceAll(page, []byte("${0}"+s.BasePath[1:]+"/"))
}
