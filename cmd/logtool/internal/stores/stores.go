// Package stores opens the remote store that a URL on the command line names.
package stores

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/remote/s3"
)

const forms = "file:///path or s3://bucket/prefix"

var (
	// A scheme has two letters or more, because C://data is a path on Windows. Ours also count with
	// a slash missing, so that the mistake does not create a directory named "s3:".
	urlStart = regexp.MustCompile(`^(?i)(?:([a-z][a-z0-9+.-]+)://|(file|s3):[/\\])`)
	drive    = regexp.MustCompile(`^/?[a-zA-Z]:([/\\]|$)`)
)

// IsURL reports whether an argument is meant as a URL, and not as a path. Open may still refuse it.
// IsURL also recognizes a URL that package filepath has cleaned. On Windows, such a URL begins with `.\`.
func IsURL(arg string) bool { return urlStart.MatchString(strings.TrimPrefix(arg, `.\`)) }

// Open returns the store at file:///path or s3://bucket/prefix. It neither reads nor changes the
// store. An error never shows credentials that the URL contains, so callers must not add the URL.
func Open(ctx context.Context, storeURL string) (remote.Store, error) {
	match := urlStart.FindStringSubmatch(storeURL)
	if match == nil {
		return nil, notAURL(storeURL)
	}
	var store remote.Store
	var err error
	switch scheme := strings.ToLower(match[1] + match[2]); scheme {
	case "file":
		var path string
		if path, err = filePath(storeURL[len("file:"):], runtime.GOOS == "windows"); err == nil {
			store, err = remote.NewDirectory(path, nil)
		}
	case "s3":
		store, err = s3.Open(ctx, storeURL)
	default:
		err = fmt.Errorf("%.20s:// is not supported; want %s. For a service that is compatible with S3, put its address in AWS_ENDPOINT_URL", scheme, forms)
	}
	if err != nil {
		return nil, fmt.Errorf("remote store: %w", err)
	}
	return store, nil
}

// MayPass reports whether an error of Open is a failure that may pass, and not a mistake in the settings.
func MayPass(err error) bool { return errors.Is(err, s3.ErrRoleUnavailable) }

func notAURL(arg string) error {
	if dir, err := remote.NewDirectory(arg, nil); err == nil && !strings.Contains(arg, "@") {
		return fmt.Errorf("remote store: want %s; for the directory %s, write %s", forms, arg, dir)
	}
	return errors.New("remote store: want " + forms)
}

// filePath returns the path in a file URL. rest is what follows "file:".
func filePath(rest string, windows bool) (string, error) {
	if after, ok := strings.CutPrefix(rest, "//"); ok {
		rest = after
		if host, path, _ := strings.Cut(after, "/"); strings.EqualFold(host, "localhost") {
			rest = "/" + path
		} else if strings.ContainsAny(host, ":@") && strings.Contains(after, "@") && !drive.MatchString(after) {
			return "", errors.New("a file URL must not contain credentials; mount the file system, and write file:///path")
		}
	}
	path, err := url.PathUnescape(rest)
	switch {
	case err != nil || strings.ContainsAny(rest, "?#"):
		return "", errors.New("in a URL, write % as %25, ? as %3F and # as %23")
	case strings.Trim(path, "/") == "":
		return "", errors.New("the path is missing, as in file:///path")
	case strings.ContainsRune(path, 0):
		return "", errors.New("the path contains a zero byte")
	case drive.MatchString(path) && !windows:
		return "", fmt.Errorf("%s has a drive letter, but this system is not Windows", strings.TrimPrefix(path, "/"))
	case drive.MatchString(path):
		if path = strings.TrimPrefix(path, "/"); len(path) == len("C:") {
			path += "/" // without it, the path is the drive's current directory
		}
	case strings.HasPrefix(path, "~"), strings.HasPrefix(path, "/~/"):
		return "", errors.New("~ is not expanded in a URL; write file://$HOME/path")
	case windows && !strings.HasPrefix(path, "//"):
		return "", errors.New("a file URL needs a drive, as in file:///C:/path, or a share, as in file:////server/share/path")
	case !strings.HasPrefix(path, "/"):
		return "", fmt.Errorf("a file URL has three slashes and an absolute path, as in file:///path; %s is relative", path)
	}
	return filepath.FromSlash(path), nil
}
