package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

const (
	// continueThreshold is the size from which a PUT waits for "100 Continue". That costs a round trip,
	// and saves sending a body that the service rejects.
	continueThreshold = 4 << 20
	// maxBuffered is the largest body that is read into memory.
	maxBuffered = 1 << 20
	// onePacket is a size of a body that has arrived whole before a server can reject it.
	onePacket = 512
)

// Create sends one conditional PUT. Its only checksum is Content-MD5, which every service knows and a bucket
// with Object Lock requires. A body above 1 MiB is copied to a temporary file, unless it is a
// [remote.Digester] or an [io.Seeker].
func (s *Store) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	body, digest, release, err := withDigest(body, size)
	if err != nil {
		return err
	}
	defer release()
	sent := &upload{from: io.LimitReader(body, size)}
	signedForGoogle := s.googleSignature.Load()
	err = s.put(ctx, key, sent, size, digest)
	if answerIn(err).code == mixedHeaders && !signedForGoogle {
		s.googleSignature.Store(true)
		if size > maxBuffered {
			return errors.New("the service wants Google's signature, which the next attempt has")
		}
		sent = &upload{from: io.NewSectionReader(body.(*bytes.Reader), 0, size)}
		err = s.put(ctx, key, sent, size, digest)
	}
	switch a := answerIn(err); {
	case a.status == http.StatusPreconditionFailed:
		return remote.ErrExists
	case a.isLocked():
		// R2 checks its bucket lock before the condition. Only an existing object should be locked, but
		// ErrExists must be certain.
		r, cause := s.Read(ctx, key, 0, 1)
		if cause == nil {
			_ = r.Close()
			return remote.ErrExists
		} else if !errors.Is(cause, remote.ErrNotFound) {
			return cause
		}
	case a.status == 0 && err != nil && sent.healthy.Load():
		// A server that rejects a PUT may close the connection while the body arrives. Its answer
		// is then lost, in every attempt, so ask for the cause. The probe at the start is smaller,
		// because it must see the rejection itself.
		if r, cause := s.Read(ctx, key, 0, 1); cause == nil {
			_ = r.Close()
			if size > onePacket {
				return remote.ErrExists
			}
		} else if errors.Is(cause, remote.ErrRefused) {
			return cause
		}
	case a.status == http.StatusNotImplemented:
		return fmt.Errorf("%w: it does not support conditional writes (If-None-Match), so it cannot keep a second writer out (%v)", remote.ErrRefused, a)
	}
	return s.explain(ctx, err)
}

func (s *Store) put(ctx context.Context, key string, body io.Reader, size int64, digest []byte) error {
	in := &s3.PutObjectInput{
		Bucket: &s.bucket, Key: aws.String(s.prefix + key), ContentLength: &size, IfNoneMatch: aws.String("*"),
		ContentMD5: aws.String(base64.StdEncoding.EncodeToString(digest)),
	}
	if size > 0 {
		in.Body = body
	}
	_, err := s.client.PutObject(ctx, in, s.configure, s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	return err
}

// upload is the body of a PUT.
type upload struct {
	from    io.Reader
	healthy atomic.Bool // reading has begun, and has not failed
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.from.Read(p)
	failed := err != nil && err != io.EOF
	u.healthy.Store(!failed)
	if failed {
		n = 0 // these bytes could complete the object
	}
	return n, err
}

// withDigest returns a reader of the first `size` bytes of body, and their MD5 digest. The caller calls
// release after the upload. Up to maxBuffered bytes, the reader is a *bytes.Reader.
func withDigest(body io.Reader, size int64) (_ io.Reader, digest []byte, release func(), err error) {
	release = func() {}
	if size <= maxBuffered {
		data := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
		digest, err = copyWithDigest(data, body, size)
		return bytes.NewReader(data.Bytes()), digest, release, err
	}
	switch b := body.(type) {
	case remote.Digester:
		digest, err = b.MD5()
		return body, digest, release, err
	case io.Seeker:
		if start, err := b.Seek(0, io.SeekCurrent); err == nil { // a pipe cannot seek
			if digest, err = copyWithDigest(io.Discard, body, size); err == nil {
				_, err = b.Seek(start, io.SeekStart)
			}
			return body, digest, release, err
		}
	}
	name := filepath.Join(vfs.TempDir(), "seglog-upload-"+rand.Text())
	f, err := vfs.OS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, nil, nil, err
	}
	removed := vfs.OS.Remove(name) == nil // so that a kill leaves nothing, where the system allows it
	release = func() {
		_ = f.Close()
		if !removed {
			_ = vfs.OS.Remove(name)
		}
	}
	if digest, err = copyWithDigest(io.NewOffsetWriter(f, 0), body, size); err != nil {
		release()
	}
	return io.NewSectionReader(f, 0, size), digest, release, err
}

// copyWithDigest also fails for an error that comes together with the last bytes.
func copyWithDigest(to io.Writer, from io.Reader, size int64) ([]byte, error) {
	sum := md5.New()
	n, err := io.Copy(io.MultiWriter(to, sum), io.LimitReader(from, size))
	if err == nil && n < size {
		err = fmt.Errorf("the body has %d bytes instead of %d", n, size)
	}
	return sum.Sum(nil), err
}
