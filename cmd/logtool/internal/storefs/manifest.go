package storefs

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/seglog/seglog/internal/store/tier"
)

// ErrEncrypted means that Aiven's plugin has encrypted a segment.
var ErrEncrypted = errors.New("the segment is encrypted, and logtool cannot decrypt it; read it through the cluster")

// A manifest is untrusted input. These limits allow a segment of 1 GiB in chunks of 1 KiB.
const (
	maxManifest = 4 << 20
	maxChunks   = 1 << 20
	maxSizes    = 13 + 4*maxChunks // the encoded sizes of maxChunks chunks
)

// upload is a segment that a broker has copied to the store. Uploads of several leaders may overlap.
type upload struct {
	*tier.Segment
	epochs map[int32]int64 // the first offset of each leader epoch within the segment
	end    int64           // the offsets from `end` on are not part of the log; at most Next
}

// parseManifest returns the segment that a manifest describes. o has the sizes of its objects.
func parseManifest(o objects, data []byte) (upload, error) {
	var m tier.Manifest
	if err := json.Unmarshal(data, &m); err != nil {
		return upload{}, fmt.Errorf("invalid JSON: %.200s", err.Error())
	}
	switch {
	case m.Version != "1":
		return upload{}, fmt.Errorf("it has the version %.20q, want 1", m.Version)
	case m.Encryption != nil:
		return upload{}, ErrEncrypted
	case m.Metadata == nil:
		return upload{}, errors.New("it has no remoteLogSegmentMetadata")
	case m.Metadata.StartOffset != o.base:
		return upload{}, fmt.Errorf("it has the start offset %d, unlike its key", m.Metadata.StartOffset)
	}
	s := &tier.Segment{
		Key: o.key, BaseOffset: o.base, LastOffset: m.Metadata.EndOffset, Next: m.Metadata.EndOffset + 1, Size: m.ChunkIndex.OriginalFileSize,
		MaxTimestamp: max(m.Metadata.MaxTimestamp, -1), Modified: m.Metadata.EventTimestamp, AbortedFrom: tier.NoAborts, Foreign: true,
	}
	x := m.Indexes
	for i, section := range [tier.Sections]*tier.ManifestSection{x.Offset, x.Timestamp, x.ProducerSnapshot, x.LeaderEpoch, x.Transaction} {
		if section != nil {
			s.Sections[i] = tier.Section(*section)
		}
	}
	if s.Sections[tier.TxnIndex].Size > 0 {
		s.AbortedFrom = 0
	}
	stored := s.Size
	if m.Compression {
		ends, err := chunkEnds(m.ChunkIndex.TransformedChunks)
		if err != nil {
			return upload{}, fmt.Errorf("invalid transformedChunks: %w", err)
		}
		s.Chunks, stored = &tier.Chunks{Size: m.ChunkIndex.OriginalChunkSize, Ends: ends}, ends[len(ends)-1]
	}
	if err := s.Check(); err != nil {
		return upload{}, err
	}
	if err := errors.Join(hasSize(tier.LogSuffix, o.log, stored), hasSize(tier.IndexesSuffix, o.indexes, s.IndexesSize())); err != nil {
		return upload{}, err
	}
	maps.DeleteFunc(m.Metadata.LeaderEpochs, func(_ int32, first int64) bool { return first < s.BaseOffset || first > s.Next })
	return upload{s, m.Metadata.LeaderEpochs, s.Next}, nil
}

func hasSize(suffix string, size, want int64) error {
	switch size {
	case want:
		return nil
	case noObject:
		return fmt.Errorf("its %s object is missing", suffix)
	}
	return fmt.Errorf("its %s object has %d bytes, want %d", suffix, size, want)
}

// chunkEnds decodes the sizes of compressed chunks, and returns where each chunk ends in the object.
//
// The text is the base64 of a zstd frame. The frame holds the number of chunks, a base, a width, each
// size but the last as a difference from the base in `width` bytes, and the last size. The width has one
// byte, and the other fields have four. A single chunk has no base and no width.
func chunkEnds(text string) ([]int64, error) {
	frame, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	z, _ := zstd.NewReader(bytes.NewReader(frame), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(2*maxSizes)) // the options are valid
	defer z.Close()
	b, err := io.ReadAll(io.LimitReader(z, maxSizes+1))
	if err != nil || len(b) < 8 {
		return nil, errors.New("it cannot be decompressed")
	}
	be := binary.BigEndian
	count, last, rest := int64(be.Uint32(b)), int64(be.Uint32(b[len(b)-4:])), b[4:len(b)-4]
	var base, width int64
	if count > 1 && len(rest) > 5 {
		base, width, rest = int64(be.Uint32(rest)), int64(rest[4]), rest[5:]
	}
	if count < 1 || count > maxChunks || count > 1 && (width < 1 || width > 4) || int64(len(rest)) != (count-1)*width {
		return nil, fmt.Errorf("it does not hold the sizes of %d chunks", count)
	}
	ends, end := make([]int64, 0, count), int64(0)
	for ; len(rest) > 0; rest = rest[width:] {
		var size [4]byte
		copy(size[4-width:], rest)
		end += base + int64(be.Uint32(size[:]))
		ends = append(ends, end)
	}
	ends = append(ends, end+last)
	if ends[0] == 0 || len(slices.Compact(ends)) != int(count) || end+last > math.MaxUint32 {
		return nil, errors.New("a chunk has an invalid size")
	}
	return ends, nil
}

// uploadTime returns when the segment of a manifest was uploaded, or 0 if the manifest does not say.
func uploadTime(data []byte) int64 {
	var m tier.Manifest
	if json.Unmarshal(data, &m) != nil || m.Metadata == nil {
		return 0
	}
	return m.Metadata.EventTimestamp
}
