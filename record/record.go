package record

// Sentinel values for absent fields. These values are written to disk and never change.
const (
	NoTimestamp     int64 = -1
	NoProducerID    int64 = -1
	NoProducerEpoch int16 = -1
	NoSequence      int32 = -1
	NoLeaderEpoch   int32 = -1
)

// Header is a key and a value that travel with a record. Keys need not be
// unique, and their order is kept.
type Header struct {
	Key   string
	Value []byte // nil is null, which is not the same as empty
}

// Record is one record of a log.
type Record struct {
	Offset    int64  // position in the log; set by decoding, ignored by Builder.Append
	Timestamp int64  // milliseconds since 1970, negative before it, or NoTimestamp
	Key       []byte // nil is null, which is not the same as empty
	Value     []byte // nil is null: a tombstone, in a compacted log
	Headers   []Header
}

// Clone returns a copy of r that shares no memory with it. It allocates once
// for all keys and values together, and once for the headers if there are any.
func (r Record) Clone() Record {
	c, _ := r.CloneInto(nil)
	return c
}
