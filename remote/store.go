// Package remote defines the object store to which seglog ships its backups.
//
// [Directory] is a store in a local or mounted directory. Package
// [github.com/seglog/seglog/remote/s3] has one for S3 and compatible services.
package remote

import (
	"context"
	"errors"
	"io"
)

// Store holds immutable objects by key. A key is a path with slashes. Methods are called from
// many goroutines, and return soon after ctx ends.
//
// A Store makes one attempt per call. seglog repeats a call after any error that does not match
// one of this package's, and ends a transfer that makes no progress.
type Store interface {
	// Create stores size bytes from body under key, unless the key exists: then it returns
	// ErrExists. Of two concurrent calls for one key, at most one succeeds.
	//
	// The object appears whole or not at all, and is durable when Create returns nil. If body
	// returns an error, the object must not appear. After any other error it may exist. A killed
	// call may leave an object whose key is key, a dot and any suffix.
	Create(ctx context.Context, key string, body io.Reader, size int64) error

	// Read returns length bytes of an object from position on, or fewer if the object ends
	// before. length is above 0. A missing object is ErrNotFound.
	Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error)

	// List returns the first objects whose keys begin with prefix and sort after the key after,
	// in byte order. prefix is empty or ends with a slash. If more is true, the page is not empty
	// and other objects may follow.
	List(ctx context.Context, prefix, after string) (page []Object, more bool, err error)

	// Delete removes up to MaxDelete objects. A missing one is no error.
	Delete(ctx context.Context, keys ...string) error

	// String returns the URL of the store, without credentials.
	String() string
}

// MaxDelete is the largest number of keys in one call of Store.Delete.
const MaxDelete = 1000

// Object is an entry of a listing.
type Object struct {
	Key  string
	Size int64
}

var (
	// ErrExists means that Create found an object under its key.
	ErrExists = errors.New("the object exists")
	// ErrNotFound means that there is no object under a key.
	ErrNotFound = errors.New("no such object")
	// ErrRefused means that repeating the request will not help until somebody changes a setting:
	// the credentials are wrong, a permission is missing, or the bucket does not exist.
	ErrRefused = errors.New("the store refuses the request")
)
