package seglog

import (
	"bytes"
	"errors"
	"math"
	"sync"

	"github.com/seglog/seglog/record"
)

// recompresses reports whether compression.type requires a codec other than the batch's.
func (o *Options) recompresses(b record.Batch) bool {
	return (o.Compression != record.None || o.Uncompressed) && b.Codec() != o.Compression
}

// largeRebuildBytes is a threshold for the decompressed size of a batch. The process rebuilds only
// one larger batch at a time. This bounds memory, because a small request can decompress to
// Options.MaxDecompressedBytes.
const largeRebuildBytes = 8 << 20

var (
	largeRebuild    sync.Mutex
	errLargeRebuild = errors.New("the batch is too large to recompress concurrently")
)

// recompress re-encodes the valid batch b with the codec o.Compression. The result may point into e.
func (l *Log) recompress(e *encoder, o *Options, b record.Batch) (record.Batch, error) {
	encoded, err := l.rebuild(&e.Builder, o, b, largeRebuildBytes)
	if errors.Is(err, errLargeRebuild) {
		largeRebuild.Lock()
		defer largeRebuild.Unlock()
		encoded, err = l.rebuild(new(record.Builder), o, b, math.MaxInt64)
		if len(encoded) <= o.MaxMessageBytes {
			encoded = bytes.Clone(encoded) // frees the builder's memory before the append waits
		}
	}
	switch {
	case err != nil:
		return b, err
	case len(encoded) > o.MaxMessageBytes:
		return b, tooLarge(int64(len(encoded)), int64(o.MaxMessageBytes), "MaxMessageBytes")
	}
	return record.Parse(encoded)
}

// rebuild encodes the records of b into a new batch. It preserves the producer, the sequence and the
// timestamps, as Kafka's LogValidator.java does.
func (l *Log) rebuild(to *record.Builder, o *Options, b record.Batch, mostBytes int64) ([]byte, error) {
	opts := record.BuilderOptions{
		Codec: o.Compression, Level: o.CompressionLevel, Transactional: b.IsTransactional(),
		TimestampType: b.TimestampType(), LogAppendTime: b.MaxTimestamp(),
	}
	if b.HasProducerID() {
		opts.Producer = &record.Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence()}
	}
	to.Reset(opts)
	it := l.iterator(true)
	defer putIterator(it)
	for r, err := range b.Records(it) {
		if err != nil {
			return nil, invalid(err)
		}
		size := int64(to.RecordsSize()) + int64(record.RecordSize(*r, 0, 0)) // a lower bound
		switch {
		case o.Compression == record.None && record.HeaderSize+size > int64(o.MaxMessageBytes):
			return nil, tooLarge(record.HeaderSize+size, int64(o.MaxMessageBytes), "MaxMessageBytes")
		case size > mostBytes:
			return nil, errLargeRebuild
		}
		if err := o.recordFits(o.Compression, r); err != nil {
			return nil, err
		}
		if err := to.Append(*r); err != nil {
			return nil, invalid(err)
		}
	}
	if size := int64(to.RecordsSize()); o.Compression != record.None && size > o.MaxDecompressedBytes {
		// Readers would refuse the batch.
		return nil, tooLarge(size, o.MaxDecompressedBytes, "MaxDecompressedBytes")
	}
	encoded, err := to.Build()
	if err != nil {
		return nil, invalid(err)
	}
	return encoded, nil
}
