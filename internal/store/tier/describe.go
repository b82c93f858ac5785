package tier

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// indexInterval is the usual distance in bytes between two entries in the indexes of a remote segment. These
// indexes have Kafka's format. But their entries are placed to suit ranged requests, regardless of the log's
// index.interval.bytes. A batch is "large" if it has indexInterval bytes or more. A batch gets an entry
//
//   - if it begins indexInterval bytes or more after the last entry,
//   - if it is large, or
//   - if the next batch is large.
//
// Without large batches, two adjacent entries are therefore less than 2*indexInterval bytes apart: less than
// indexInterval, plus the size of one batch. If two adjacent entries are 2*indexInterval bytes or more apart,
// the first entry is for a large batch, and the second entry is for the batch right after it. A look-up can
// then tell from the index alone which of these two batches it needs, and does not download a large batch
// needlessly.
const indexInterval = 16 << 10

// The sizes of index entries.
const (
	offsetEntrySize = 8
	timeEntrySize   = 12
)

var be = binary.BigEndian

// Description has the data from which the indexes object and the manifest of a sealed segment are built.
// Describe fills in the fields that follow from the .log file. The caller sets the other exported fields.
type Description struct {
	Segment
	Transactional bool // the segment has transactional batches or transaction markers

	Aborted   []txnindex.Entry
	Producers []byte              // the producer snapshot at the offset Next
	Epochs    []leaderepoch.Entry // all leader epochs of the log

	offsets, times []byte
}

// localFile implements segment.Source.
type localFile struct{ vfs.File }

func (f localFile) Name() string { return path.Base(strings.ReplaceAll(f.File.Name(), `\`, "/")) }

func (f localFile) ReadAtLeast(p []byte, position int64, _ int) (int, error) {
	return vfs.ReadFull(f, p, position)
}

// Describe reads the first `size` bytes of a sealed segment's .log file, checks every batch, and builds
// the indexes. The segment holds the offsets [base, next). All bytes are also written to `to`.
func Describe(ctx context.Context, log vfs.File, base, next, size int64, to io.Writer) (*Description, error) {
	d := &Description{Segment: Segment{BaseOffset: base, Next: next, Size: size, AbortedFrom: NoAborts}}
	x := indexer{Description: d, newest: segment.TimestampOffset{Timestamp: record.NoTimestamp}, timed: record.NoTimestamp}
	var c segment.Scanner
	c.Reset(segment.OpenSource(localFile{log}, base, size), 0, size)
	c.Bound(segment.Bound{Upper: next, Sealed: true})
	for ; c.Position() < size; c.Advance() {
		b, err := c.Checked()
		if err == nil {
			_, err = to.Write(b.Bytes())
		}
		if err := errors.Join(err, waiting.Err(ctx)); err != nil {
			return nil, err
		}
		d.LogCRC = crc32c.Update(d.LogCRC, b.Bytes())
		d.Transactional = d.Transactional || b.IsTransactional()
		x.add(b.Summary(), c.Position())
	}
	x.indexTime()
	d.MaxTimestamp = x.newest.Timestamp
	return d, nil
}

// indexer builds the two indexes of a Description.
type indexer struct {
	*Description
	previous int64 // the position of the previous batch, whose last offset is LastOffset
	indexed  int64 // the position in the last entry of the offset index
	newest   segment.TimestampOffset
	timed    int64 // the timestamp in the last entry of the time index
}

func (x *indexer) add(h record.Summary, position int64) {
	large := h.Size >= indexInterval
	if large && position > 0 {
		x.index(x.previous)
	}
	x.LastOffset, x.previous = h.LastOffset, position
	if h.MaxTimestamp > x.newest.Timestamp {
		x.newest = segment.TimestampOffset{Timestamp: h.MaxTimestamp, Offset: h.LastOffset}
	}
	if large || position-x.indexed >= indexInterval {
		x.index(position)
	}
}

// index adds entries to the offset index and the time index for the last batch that x.add has recorded,
// unless that batch already has them. If the segment's first batch has only one offset, it gets no entry in
// the offset index. That entry would be all zeros, and an all-zero entry marks the end of an index.
func (x *indexer) index(position int64) {
	relative := uint32(x.LastOffset - x.BaseOffset)
	if relative > 0 && (position > x.indexed || len(x.offsets) == 0) {
		x.offsets, x.indexed = be.AppendUint32(be.AppendUint32(x.offsets, relative), uint32(position)), position
	}
	x.indexTime()
}

func (x *indexer) indexTime() {
	if x.newest.Timestamp > x.timed {
		x.times = be.AppendUint32(be.AppendUint64(x.times, uint64(x.newest.Timestamp)), uint32(x.newest.Offset-x.BaseOffset))
		x.timed = x.newest.Timestamp
	}
}

// plainChunk is the chunk size that seglog writes into a manifest. Aiven's plugin downloads whole chunks.
const plainChunk = 4 << 20

// Objects returns the finished segment, and the content of its indexes object and its manifest. logKey
// is the key of the .log object.
func (d *Description) Objects(logKey string) (_ *Segment, indexes, manifest []byte) {
	s := d.Segment
	s.Key = strings.TrimSuffix(logKey, LogSuffix)
	for _, t := range d.Aborted {
		s.AbortedFrom = min(s.AbortedFrom, t.FirstOffset)
	}
	sections, epochs := d.sections()
	for i, content := range sections {
		s.Sections[i], indexes = Section{int32(len(indexes)), int32(len(content))}, append(indexes, content...)
	}
	s.IndexCRC = crc32c.Sum(indexes)
	return &s, indexes, s.encodeManifest(epochs)
}

// sections returns the content of each section, and the first offset of each epoch within the segment.
func (d *Description) sections() ([Sections][]byte, map[int32]int64) {
	var txns []byte
	for _, t := range d.Aborted {
		txns = txnindex.AppendEntry(txns, t)
	}
	checkpoint, epochs := d.epochs()
	return [Sections][]byte{d.offsets, d.times, d.Producers, checkpoint, txns}, epochs
}

// epochs returns the leader epoch checkpoint up to the end of the segment, and the first offset of each
// epoch within the segment.
func (d *Description) epochs() (checkpoint []byte, within map[int32]int64) {
	var entries []leaderepoch.Entry
	within = map[int32]int64{}
	for _, e := range d.Epochs {
		if e.StartOffset >= d.Next {
			break
		}
		if e.StartOffset <= d.BaseOffset {
			clear(within)
		}
		within[e.Epoch] = max(e.StartOffset, d.BaseOffset)
		entries = append(entries, e)
	}
	if len(entries) == 0 { // Kafka requires an epoch
		within[0], entries = d.BaseOffset, []leaderepoch.Entry{{StartOffset: d.BaseOffset}}
	}
	return leaderepoch.Append(nil, entries), within
}

// idLength is the length of a topic id or a segment id in a key.
const idLength = 22

// segmentKeys matches the keys of .log objects.
var segmentKeys = regexp.MustCompile(`^segments/[^/]+-[\w-]{22}/\d+/\d{20}-[\w-]{22}\.log$`)

// IsLogKey reports whether a key has the form that Description.Objects needs.
func IsLogKey(key string) bool { return segmentKeys.MatchString(key) }

func (s *Segment) encodeManifest(epochs map[int32]int64) []byte {
	section := func(i int) *ManifestSection { return (*ManifestSection)(&s.Sections[i]) }
	m := Manifest{
		Version: "1",
		ChunkIndex: ChunkIndex{
			Type: "fixed", OriginalChunkSize: plainChunk, OriginalFileSize: s.Size,
			TransformedChunkSize: plainChunk, FinalTransformedChunkSize: (s.Size-1)%plainChunk + 1,
		},
		Indexes: ManifestIndexes{section(OffsetIndex), section(TimeIndex), section(ProducerSnapshot), section(LeaderEpochs), nil},
		Metadata: &Metadata{
			StartOffset: s.BaseOffset, EndOffset: s.Next - 1, MaxTimestamp: s.MaxTimestamp, EventTimestamp: s.Modified,
			LeaderEpochs: epochs, TxnIndexEmpty: s.Sections[TxnIndex].Size == 0,
		},
	}
	if !m.Metadata.TxnIndexEmpty {
		m.Indexes.Transaction = section(TxnIndex)
	}
	// The key ends with TOPIC-TOPICID/PARTITION/BASE-ID.
	id, dir := &m.Metadata.ID, path.Dir(s.Key)
	topic := path.Base(path.Dir(dir))
	partition, _ := strconv.ParseInt(path.Base(dir), 10, 32)
	id.ID, id.Partition.TopicID = s.Key[len(s.Key)-idLength:], topic[len(topic)-idLength:]
	id.Partition.Name.Topic, id.Partition.Name.Partition = topic[:len(topic)-idLength-1], int32(partition)
	data, _ := json.Marshal(m) // the type always encodes
	return data
}
