package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// These values are written to disk and never change; see the package comment.
const (
	formatVersion    = 1
	extensionsHeader = "extensions"
)

// Estimates of the bytes that Kafka's format adds.
const batchOverhead, recordOverhead = 61, 8

// encodeEntry returns the record of an entry. It appends the record's key to keys.
func encodeEntry(keys []byte, log *raft.Log, commit uint64) (seglog.Record, []byte) {
	from := len(keys)
	keys = append(keys, formatVersion, byte(log.Type))
	keys = binary.AppendUvarint(keys, log.Term)
	keys = binary.AppendUvarint(keys, commit)
	if !log.AppendedAt.IsZero() {
		keys = binary.BigEndian.AppendUint64(keys, uint64(log.AppendedAt.Unix()))
		keys = binary.BigEndian.AppendUint32(keys, uint32(log.AppendedAt.Nanosecond()))
	}
	r := seglog.Record{Key: keys[from:], Value: log.Data}
	if log.Extensions != nil {
		r.Headers = []record.Header{{Key: extensionsHeader, Value: log.Extensions}}
	}
	return r, keys
}

var errNotAnEntry = errors.New("the record is not a raft entry")

// decodeEntry sets log, which then shares the record's bytes. After an error log is unchanged.
func decodeEntry(r seglog.Record, log *raft.Log) (commit uint64, err error) {
	key, err := afterVersion(r.Key)
	if err != nil {
		return 0, err
	}
	if len(key) == 0 {
		return 0, errNotAnEntry
	}
	entry := raft.Log{Index: uint64(r.Offset), Type: raft.LogType(key[0]), Data: r.Value}
	key = key[1:]
	for _, field := range [...]*uint64{&entry.Term, &commit} {
		var n int
		if *field, n = binary.Uvarint(key); n <= 0 {
			return 0, errNotAnEntry
		}
		key = key[n:]
	}
	switch len(key) {
	case 0:
	case 12:
		entry.AppendedAt = time.Unix(int64(binary.BigEndian.Uint64(key)), int64(binary.BigEndian.Uint32(key[8:])))
	default:
		return 0, errNotAnEntry
	}
	for _, h := range r.Headers {
		if h.Key == extensionsHeader {
			entry.Extensions = h.Value
		}
	}
	*log = entry
	return commit, nil
}

// afterVersion checks the version at the start of a record's key, and returns the rest.
func afterVersion(key []byte) ([]byte, error) {
	if len(key) == 0 {
		return nil, errors.New("the record has no key, so this package has not written it")
	}
	if key[0] != formatVersion {
		return nil, fmt.Errorf("the record has format version %d, want %d", key[0], formatVersion)
	}
	return key[1:], nil
}
