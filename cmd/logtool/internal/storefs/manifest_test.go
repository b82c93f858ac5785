package storefs

import (
	"encoding/base64"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/store/tier"
)

type golden struct {
	objects
	data []byte
}

// goldens returns the manifests that Aiven's plugin has written to a store in testdata/aiven.
func goldens(t testing.TB, store string) (all []golden) {
	names, err := filepath.Glob("../../../../testdata/aiven/" + store + "/*/0/*" + tier.ManifestSuffix)
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		read := func(suffix string) []byte {
			data, err := os.ReadFile(strings.TrimSuffix(name, tier.ManifestSuffix) + suffix)
			require.NoError(t, err)
			return data
		}
		base, err := strconv.ParseInt(filepath.Base(name)[:20], 10, 64)
		require.NoError(t, err)
		o := objects{key: "key", base: base, log: int64(len(read(tier.LogSuffix))), indexes: int64(len(read(tier.IndexesSuffix)))}
		all = append(all, golden{o, read(tier.ManifestSuffix)})
	}
	return all
}

var encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))

func packed(sizes []byte) string {
	return base64.StdEncoding.EncodeToString(encoder.EncodeAll(sizes, nil))
}

func TestChunkSizesOfEveryWidthAreDecoded(t *testing.T) {
	be, random := binary.BigEndian, rand.New(rand.NewPCG(1, 2))
	for width := 1; width <= 4; width++ {
		const count, base, last = 40, 1000, 7
		b := append(be.AppendUint32(be.AppendUint32(nil, count), base), byte(width))
		var want []int64
		var end int64
		for range count - 1 {
			more := random.Uint32N(1 << min(8*width, 25))
			b, end = append(b, be.AppendUint32(nil, more)[4-width:]...), end+base+int64(more)
			want = append(want, end)
		}
		got, err := chunkEnds(packed(be.AppendUint32(b, last)))
		require.NoError(t, err)
		require.Equal(t, append(want, end+last), got)
	}
}

func TestABadManifestIsRefusedWithItsCause(t *testing.T) {
	g := goldens(t, "zstd")[1]
	chunks := regexp.MustCompile(`KLUv[^"]*`).FindString(string(g.data))
	for _, c := range []struct{ from, to, want string }{
		{`{"version"`, `["version"`, "invalid JSON"},
		{`"version":"1"`, `"version":"2"`, `version "2"`},
		{`"remoteLogSegmentMetadata"`, `"other"`, "no remoteLogSegmentMetadata"},
		{`"startOffset":3`, `"startOffset":4`, "unlike its key"},
		{`"endOffset":10`, `"endOffset":2`, "invalid offsets"},
		{`"endOffset":10`, `"endOffset":9223372036854775807`, "invalid offsets"},
		{`"originalFileSize":858`, `"originalFileSize":9000000000`, "invalid size"},
		{`"originalChunkSize":300`, `"originalChunkSize":0`, "invalid chunks"},
		{`"originalChunkSize":300`, `"originalChunkSize":900`, "invalid chunks"},
		{`"size":34`, `"size":2000000000`, "invalid indexes"},
		{`"size":34`, `"size":68`, ".indexes object has 172 bytes, want 206"},
		{`"position":16`, `"position":-1`, "invalid indexes"},
		{`"compression":true`, `"compression":false`, ".log object has 613 bytes, want 858"},
		{chunks, "AAAA", "cannot be decompressed"},
		{chunks, packed([]byte{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 1, 1, 0, 0, 0, 0, 1}), "sizes of 2147483647 chunks"},
		{chunks, packed([]byte{0, 0, 0, 3, 0, 0, 0, 0, 1, 9, 0, 0, 0, 0, 1}), "invalid size"},
		{chunks, packed(make([]byte, 2*maxSizes)), "transformedChunks"},
	} {
		_, err := parseManifest(g.objects, []byte(strings.Replace(string(g.data), c.from, c.to, 1)))
		require.ErrorContains(t, err, c.want, "%.50s", c.to)
	}
	encrypted := goldens(t, "encrypted")[0]
	_, err := parseManifest(encrypted.objects, encrypted.data)
	require.ErrorIs(t, err, ErrEncrypted)
}

// An accepted manifest describes a segment that the cache can read without leaving its objects.
func FuzzManifest(f *testing.F) {
	for _, store := range []string{"plain", "zstd", "encrypted"} {
		for _, g := range goldens(f, store) {
			f.Add(g.data, g.base, g.log, g.indexes)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte, base, log, indexes int64) {
		u, err := parseManifest(objects{key: "key", base: base, log: log, indexes: indexes}, data)
		if err != nil {
			return
		}
		require.Equal(t, indexes, u.IndexesSize())
		if c := u.Chunks; c != nil {
			require.Equal(t, log, c.Ends[(u.Size-1)/c.Size])
		} else {
			require.Equal(t, log, u.Size)
		}
		_, err = tier.ParseList(tier.NewList(tier.Origin{}, base, []*tier.Segment{u.Segment}).Encode())
		require.NoError(t, err)
		require.LessOrEqual(t, len(chain([]upload{u, u})), 1)
	})
}

func FuzzChunkSizes(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 182})
	f.Add([]byte{0, 0, 0, 3, 0, 0, 0, 212, 1, 4, 0, 0, 0, 0, 185})
	f.Fuzz(func(t *testing.T, sizes []byte) {
		if ends, err := chunkEnds(packed(sizes)); err == nil {
			require.Less(t, len(ends), len(sizes))
			require.Len(t, ends, int(binary.BigEndian.Uint32(sizes)))
			require.IsIncreasing(t, append([]int64{0}, ends...))
		}
	})
}
