package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	// maxFetch bounds one request, so that a large object is downloaded in parallel.
	maxFetch = 16 << 20
	// maxSkip is the largest gap between two extents that are read with one request. Downloading that many
	// unneeded bytes is cheaper than making another request.
	maxSkip = 256 << 10
)

// wanted is an extent to download, and its position in a file.
type wanted struct {
	Extent
	to       *target // nil if the bytes are only checked
	position int64
}

// requests groups extents into ranges, each of which is read with one request. The ranges are ordered
// by the first appearance of their object in the argument.
func requests(all []wanted) (ranges [][]wanted) {
	order := map[string]int{}
	for _, x := range all {
		if _, ok := order[x.Object]; !ok {
			order[x.Object] = len(order)
		}
	}
	slices.SortStableFunc(all, func(a, b wanted) int {
		return cmp.Or(cmp.Compare(order[a.Object], order[b.Object]), cmp.Compare(a.At, b.At))
	})
	for from, to := 0, 1; from < len(all); from, to = to, to+1 {
		for ; to < len(all) && all[to].Object == all[from].Object; to++ {
			skip := all[to].At - (all[to-1].At + all[to-1].Size)
			if skip < 0 || skip > maxSkip || all[to].At+all[to].Size-all[from].At > maxFetch {
				break
			}
		}
		ranges = append(ranges, all[from:to])
	}
	return ranges
}

var fetchBuffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

// fetch downloads one range, checks its extents and writes them to their files. It calls the function
// `fetched` once for each complete extent.
func (c *client) fetch(ctx context.Context, extents []wanted, fetched func(wanted)) error {
	buf := fetchBuffers.Get().(*[256 << 10]byte)
	defer fetchBuffers.Put(buf)
	key, last := extents[0].Object, extents[len(extents)-1]
	r := request{verb: "read", key: key, size: last.At + last.Size - extents[0].At, position: func() int { return -len(extents) }}
	return c.do(ctx, r, func(ctx context.Context, alive func()) error {
		at := extents[0].At // a retry starts at the first extent that is not complete yet
		r, err := c.store.Read(ctx, key, at, last.At+last.Size-at)
		if err != nil {
			return err
		}
		defer r.Close()
		for from := (&body{from: r, alive: alive}); len(extents) > 0; extents = extents[1:] {
			x := extents[0]
			_, err := io.CopyN(io.Discard, from, x.At-at)
			if err == nil {
				err = x.copy(from, buf[:])
			}
			// If the response has ended cleanly, the object is too short. A broken connection sets
			// from.err instead, and is retried.
			if errors.Is(err, io.EOF) && from.err == nil {
				return localError{&DamageError{key, fmt.Errorf("it ends before position %d", x.At+x.Size)}}
			} else if err != nil {
				return err
			}
			at = x.At + x.Size
			fetched(x)
		}
		return nil
	})
}

func (x wanted) copy(from io.Reader, buf []byte) (err error) {
	var out io.WriterAt
	if x.to != nil {
		f, oerr := x.to.open()
		if oerr != nil {
			return localError{oerr}
		}
		defer func() {
			if cerr := f.Close(); cerr != nil {
				err = localError{cerr}
			}
		}()
		out = f
	}
	sum := x.newSum()
	for done := int64(0); done < x.Size; done += int64(len(buf)) {
		chunk := buf[:min(int64(len(buf)), x.Size-done)]
		if _, err := io.ReadFull(from, chunk); err == io.ErrUnexpectedEOF {
			return fmt.Errorf("the response is incomplete: %w", io.EOF)
		} else if err != nil {
			return err
		}
		if sum.add(chunk); out != nil {
			if _, err := vfs.WriteFull(out, chunk, x.position+done); err != nil {
				return localError{err}
			}
		}
	}
	if !sum.matches() {
		return localError{&DamageError{x.Object, fmt.Errorf("the bytes %d to %d do not match their checksum", x.At, x.At+x.Size)}}
	}
	return nil
}

// extentSum computes a checksum of the kind that an extent has: CRC-32C, or SHA-256 in version 1.
type extentSum struct {
	want Extent
	crc  uint32
	sha  hash.Hash
}

func (e Extent) newSum() *extentSum {
	if e.sha256 != "" {
		return &extentSum{want: e, sha: sha256.New()}
	}
	return &extentSum{want: e}
}

func (s *extentSum) add(b []byte) {
	if s.sha != nil {
		s.sha.Write(b)
	} else {
		s.crc = crc32c.Update(s.crc, b)
	}
}

func (s *extentSum) matches() bool {
	if s.sha != nil {
		return hex.EncodeToString(s.sha.Sum(nil)) == s.want.sha256
	}
	return s.crc == s.want.CRC
}
