package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// The prefixes of the four kinds of objects.
const (
	entriesPrefix   = "entries/"
	snapshotsPrefix = "snapshots/"
	packsPrefix     = "packs/"
	segmentsPrefix  = "segments/"
)

const seqDigits = 20

func numbered(prefix string, seq int64) string { return fmt.Sprintf("%s%0*d", prefix, seqDigits, seq) }

func entryKey(seq int64) string { return numbered(entriesPrefix, seq) }

func snapshotKey(s *State) string {
	return fmt.Sprintf("%s%0*d-%d", snapshotsPrefix, seqDigits, s.Seq, max(0, s.Written.UnixMilli()))
}

// packKey returns the key for a new pack. The argument `from` is the number of the next entry.
func packKey(from int64) string {
	return fmt.Sprintf("%s%0*d-%s", packsPrefix, seqDigits, from, randomHex(8))
}

// seqIn parses a key that consists of prefix, a number of seqDigits digits, and a rest.
func seqIn(key, prefix string) (seq int64, rest string, ok bool) {
	name, ok := strings.CutPrefix(key, prefix)
	if !ok || len(name) < seqDigits {
		return 0, "", false
	}
	n, err := strconv.ParseUint(name[:seqDigits], 10, 62)
	return int64(n), name[seqDigits:], err == nil
}

// snapshotRef is the parsed key of a snapshot.
type snapshotRef struct {
	key     string
	seq     int64
	written time.Time
}

func parseSnapshotKey(key string) (snapshotRef, bool) {
	seq, rest, ok := seqIn(key, snapshotsPrefix)
	ms, err := strconv.ParseUint(strings.TrimPrefix(rest, "-"), 10, 62)
	return snapshotRef{key, seq, time.UnixMilli(int64(ms))}, ok && err == nil
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	rand.Read(b)
	return hex.EncodeToString(b)
}

const historyBytes = 16

func isHistory(id string) bool {
	b, err := hex.DecodeString(id)
	return err == nil && len(b) == historyBytes
}

// The key of a segment object contains an id of 16 bytes. Bytes [0, 4) are the start of the history's id,
// bytes [4, 10) are the number of the next entry when the upload began, and the remaining bytes are random.
// The clean-up uses the first two parts to decide whether it may remove the object; see uploadedFrom.
const segmentTagBytes, segmentSeqEnd = 4, 10

// segmentKey returns the key for a new object that holds a whole segment. The key has the format of
// Aiven's plugin for Kafka's tiered storage. dir is the name of the log's directory.
func segmentKey(history string, from int64, dir string, topicID checkpoint.UUID, file string) string {
	var id checkpoint.UUID
	rand.Read(id[:])
	binary.BigEndian.PutUint64(id[segmentSeqEnd-8:], uint64(from))
	tag, _ := hex.DecodeString(history)
	copy(id[:segmentTagBytes], tag)
	name, err := layout.ParseDir(dir)
	if err != nil {
		name = layout.Dir{Topic: "log"}
	}
	base, _, _ := strings.Cut(file, ".")
	encode := base64.RawURLEncoding.EncodeToString
	return fmt.Sprintf("%s%s-%s/%d/%s-%s.log", segmentsPrefix, name.Topic, encode(topicID[:]), name.Partition, base, encode(id[:]))
}

// uploadedFrom returns the entry number that is encoded in a key. ok is false unless the key belongs to
// a pack, or to a segment of the given history.
func uploadedFrom(history, key string) (seq int64, ok bool) {
	if !strings.HasPrefix(key, segmentsPrefix) {
		seq, _, ok = seqIn(key, packsPrefix)
		return seq, ok
	}
	name, _, _ := strings.Cut(path.Base(key), ".")
	_, text, _ := strings.Cut(name, "-")
	id, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(id) != len(checkpoint.UUID{}) || !strings.HasPrefix(history, hex.EncodeToString(id[:segmentTagBytes])) {
		return 0, false
	}
	clear(id[:segmentTagBytes])
	return int64(binary.BigEndian.Uint64(id[segmentSeqEnd-8:])), true
}

// Entries and snapshots begin with a header. Its fields are, in order: the magic, a checksum of the rest of
// the header, the format version, the length of the compressed JSON, and the gzip-compressed JSON.
const (
	magic         = "seglogbk"
	formatVersion = 2 // version 1 is in version1.go
	crcAt         = len(magic)
	versionAt     = crcAt + 4
	lengthAt      = versionAt + 4
	jsonAt        = lengthAt + 4

	maxJSON     = 1 << 30
	headerGuess = 16 << 10 // the size of the first read; most headers fit, and need only one request
)

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
	return w
}}

func encodeHeader(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if len(text) > maxJSON {
		return nil, fmt.Errorf("the list of files takes %d bytes, and the limit is %d", len(text), maxJSON)
	}
	buf := bytes.NewBuffer(append(make([]byte, 0, 512), magic...))
	buf.Write(make([]byte, jsonAt-crcAt))
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(buf)
	_, werr := z.Write(text)
	if err := errors.Join(err, werr, z.Close()); err != nil {
		return nil, err
	}
	b := buf.Bytes()
	binary.BigEndian.PutUint32(b[versionAt:], formatVersion)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-jsonAt))
	binary.BigEndian.PutUint32(b[crcAt:], crc32c.Sum(b[versionAt:]))
	return b, nil
}

// readHeader decodes the header of an object into v, and returns the size of the header.
func (c *client) readHeader(ctx context.Context, key string, v any) (size int64, err error) {
	b, err := c.readAll(ctx, key, 0, headerGuess)
	if err != nil {
		return 0, err
	}
	if len(b) < jsonAt || string(b[:crcAt]) != magic {
		return 0, &DamageError{key, errors.New("it does not begin with a header")}
	}
	size = int64(jsonAt) + int64(binary.BigEndian.Uint32(b[lengthAt:]))
	if len(b) == headerGuess && size > headerGuess {
		rest, err := c.readAll(ctx, key, headerGuess, min(size, maxJSON)-headerGuess)
		if err != nil {
			return 0, err
		}
		b = append(b, rest...)
	}
	if int64(len(b)) < size || crc32c.Sum(b[versionAt:size]) != binary.BigEndian.Uint32(b[crcAt:]) {
		return 0, &DamageError{key, errors.New("its header does not match its checksum")}
	}
	if version := binary.BigEndian.Uint32(b[versionAt:]); version != formatVersion {
		return 0, fmt.Errorf("%w: %s has version %d, and this seglog reads version %d", ErrInvalid, key, version, formatVersion)
	}
	z, err := gzip.NewReader(bytes.NewReader(b[jsonAt:size]))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(z, maxJSON)).Decode(v)
	}
	if err != nil {
		return 0, &DamageError{key, fmt.Errorf("invalid header: %.200s", err.Error())}
	}
	return size, nil
}

func (c *client) readEntry(ctx context.Context, seq int64) (*entry, error) {
	e := new(entry)
	size, err := c.readHeader(ctx, entryKey(seq), e)
	if err != nil {
		return nil, err
	}
	e.locate(entryKey(seq), size)
	for x := range e.extents {
		if err := (File{Size: x.Size, Extents: []Extent{*x}}).check(); err != nil {
			return nil, &DamageError{entryKey(seq), err}
		}
	}
	return e, nil
}

// locate fills in the object and the absolute position of each extent that lies in the entry's own
// payload. The payload follows the entry's header.
func (e *entry) locate(key string, headerSize int64) {
	var payload int64
	for x := range e.extents {
		if x.Object == "" {
			payload += x.Size
		}
	}
	for x := range e.extents {
		if x.Object == "" {
			x.Object, x.At, x.Of = key, x.At+headerSize, payload
		}
	}
}

// extents yields the extents that the entry's splices add.
func (e *entry) extents(yield func(*Extent) bool) {
	for _, c := range e.Changes {
		for _, sp := range c.Splices {
			for i := range sp.Extents {
				if !yield(&sp.Extents[i]) {
					return
				}
			}
		}
	}
}

func (c *client) readSnapshot(ctx context.Context, ref snapshotRef) (*State, error) {
	s := new(State)
	if _, err := c.readHeader(ctx, ref.key, s); err != nil {
		return nil, err
	}
	if err := s.check(); err != nil {
		return nil, &DamageError{ref.key, err}
	}
	if s.Seq != ref.seq {
		return nil, &DamageError{ref.key, fmt.Errorf("it has the number %d", s.Seq)}
	}
	return s, nil
}
