package testkit

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// RequireSame compares two records, and distinguishes null from empty.
func RequireSame(t TB, want, got seglog.Record) {
	t.Helper()
	require.Equal(t, want.Offset, got.Offset)
	require.Equal(t, want.Timestamp, got.Timestamp, "timestamp of offset %d", want.Offset)
	requireSameBytes(t, want.Key, got.Key, "key", want.Offset)
	requireSameBytes(t, want.Value, got.Value, "value", want.Offset)
	require.Len(t, got.Headers, len(want.Headers))
	for i, h := range want.Headers {
		require.Equal(t, h.Key, got.Headers[i].Key)
		requireSameBytes(t, h.Value, got.Headers[i].Value, "header", want.Offset)
	}
}

func requireSameBytes(t TB, want, got []byte, what string, offset int64) {
	t.Helper()
	require.Equal(t, want == nil, got == nil, "%s of offset %d: null is not empty", what, offset)
	require.True(t, bytes.Equal(want, got), "%s of offset %d: got %q, want %q", what, offset, got, want)
}

func Marker(t TB, offset, producer int64, kind record.ControlType) []byte {
	t.Helper()
	b, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{
		Offset: offset, Timestamp: 20, ProducerID: producer, ProducerEpoch: 1,
		Marker: record.EndTxnMarker{Type: kind, CoordinatorEpoch: 2}})
	require.NoError(t, err)
	return b
}

// stamped returns a record whose value and timestamp are derived from its offset, so that any reader
// can verify that it got the record it asked for.
func stamped(offset int64) seglog.Record {
	return seglog.Record{Timestamp: 1 + offset, Value: fmt.Appendf(nil, "value of %d", offset)}
}

func StampedError(r seglog.Record) error {
	if r.Timestamp != 1+r.Offset || string(r.Value) != fmt.Sprintf("value of %d", r.Offset) {
		return fmt.Errorf("offset %d has timestamp %d and value %q", r.Offset, r.Timestamp, r.Value)
	}
	return nil
}

// AppendStamped appends n records whose values and timestamps are derived from their offsets. It
// predicts the offsets, so the log must have no other appender.
func AppendStamped(l *seglog.Log, n int) (seglog.AppendResult, error) {
	end := l.Offsets().End
	records := make([]seglog.Record, n)
	for i := range records {
		records[i] = stamped(end + int64(i))
	}
	res, err := l.Append(records, nil)
	if err == nil && res.BaseOffset != end {
		err = fmt.Errorf("appended at %d, want %d", res.BaseOffset, end)
	}
	return res, err
}

// One returns a record with the given timestamp and value.
func One(timestamp int64, value string) seglog.Record {
	return seglog.Record{Timestamp: timestamp, Value: []byte(value)}
}

// Many returns n small records with consecutive timestamps, starting at the given timestamp.
func Many(n int, timestamp int64) []seglog.Record {
	records := make([]seglog.Record, n)
	for i := range records {
		records[i] = One(timestamp+int64(i), fmt.Sprint("value ", timestamp+int64(i)))
	}
	return records
}

// AppendEach appends each record as a separate batch.
func AppendEach(t TB, l *seglog.Log, records ...seglog.Record) {
	t.Helper()
	for _, r := range records {
		_, err := l.Append([]seglog.Record{r}, nil)
		require.NoError(t, err)
	}
}

// At returns a record with the given offset, for hand-built batches.
func At(offset, timestamp int64, value string) seglog.Record {
	return seglog.Record{Offset: offset, Timestamp: timestamp, Value: []byte(value)}
}

// BatchAt encodes the records as one batch, keeping the Offset of each record. The batch's base offset
// comes from opts.
func BatchAt(t TB, opts record.BuilderOptions, records ...seglog.Record) []byte {
	t.Helper()
	b := record.NewBuilder(opts)
	for _, r := range records {
		require.NoError(t, b.AppendAt(r.Offset, r))
	}
	out, err := b.Build()
	require.NoError(t, err)
	return slices.Clone(out)
}

// PlainBatch returns a batch with the offsets [first, last]. Each record's timestamp equals its
// offset.
func PlainBatch(t TB, first, last int64) []byte {
	t.Helper()
	var records []seglog.Record
	for o := first; o <= last; o++ {
		records = append(records, At(o, o, fmt.Sprint("value ", o)))
	}
	return BatchAt(t, record.BuilderOptions{BaseOffset: first}, records...)
}

// BatchOfSize returns a one-record batch whose encoded length is exactly size bytes.
func BatchOfSize(t TB, size int, offset, timestamp int64) []byte {
	t.Helper()
	b := plainOfValue(t, size-record.HeaderSize-12, offset, timestamp)
	for len(b) != size {
		b = plainOfValue(t, size-record.HeaderSize-12-(len(b)-size), offset, timestamp)
	}
	return b
}

func plainOfValue(t TB, n int, offset, timestamp int64) []byte {
	t.Helper()
	return BatchAt(t, record.BuilderOptions{BaseOffset: offset}, At(offset, timestamp, strings.Repeat("v", n)))
}

// LegacyMessage encodes a message with magic 0 or 1. The timestamp is ignored for magic 0.
func LegacyMessage(magic byte, offset, timestamp int64, attributes byte, key, value []byte) []byte {
	body := []byte{magic, attributes}
	if magic == 1 {
		body = binary.BigEndian.AppendUint64(body, uint64(timestamp))
	}
	for _, field := range [][]byte{key, value} {
		n := int32(len(field))
		if field == nil {
			n = -1
		}
		body = binary.BigEndian.AppendUint32(body, uint32(n))
		body = append(body, field...)
	}
	b := binary.BigEndian.AppendUint64(nil, uint64(offset))
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)+4))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(body))
	return append(b, body...)
}

func Gzipped(t TB, data []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return out.Bytes()
}

// SetCRC recomputes the checksum of a batch of magic 2, and ignores its length field.
func SetCRC(batch []byte) []byte {
	crc := crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(batch[17:], crc)
	return batch
}
