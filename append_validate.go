package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog/record"
)

// parseBatch parses b, which must hold exactly one batch.
func parseBatch(b []byte) (record.Batch, error) {
	batch, err := record.Parse(b)
	if err == nil && len(b) != batch.Size() {
		err = fmt.Errorf("%d bytes follow the batch", len(b)-batch.Size())
	}
	if err != nil {
		return record.Batch{}, invalid(err)
	}
	return batch, nil
}

// validateBatch checks a batch that the caller has encoded, as Kafka's LogValidator.java does, and
// sets its timestamp type and largest timestamp.
func (l *Log) validateBatch(o *Options, b record.Batch) error {
	if err := o.batchFits(b); err != nil { // before anything is decompressed
		return err
	}
	err := validateHeader(b)
	if err == nil {
		err = l.validateContents(o, b)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, record.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrMessageTooLarge, err)
	}
	return invalid(err)
}

func validateHeader(b record.Batch) error {
	switch {
	case b.Magic() != record.MagicV2:
		return fmt.Errorf("magic %d, want %d: %w", b.Magic(), record.MagicV2, record.ErrUnsupported)
	case b.Count() <= 0 || int64(b.Count()) != int64(b.LastOffsetDelta())+1:
		return fmt.Errorf("the record count %d does not match the last offset delta %d", b.Count(), b.LastOffsetDelta())
	case b.IsControl():
		return errors.New("a producer cannot append a control batch")
	case b.HasProducerID() && b.BaseSequence() < 0:
		return fmt.Errorf("producer %d has the negative base sequence %d", b.ProducerID(), b.BaseSequence())
	}
	return nil
}

// validateContents checks the checksum and the records, and then sets the timestamps in the header.
func (l *Log) validateContents(o *Options, b record.Batch) error {
	it := l.iterator(true)
	defer putIterator(it)
	if err := b.Check(); err != nil {
		return err
	}
	newest, err := o.validateRecords(b, it)
	// b.Verify decodes the batch a second time, so it runs only when needed: to get a more precise
	// error, or to check a base offset that could overflow.
	if base := b.BaseOffset(); err != nil || base < 0 || base > math.MaxInt64/2 {
		err = cmp.Or(b.Verify(it), err)
	}
	if err != nil {
		return err
	}
	if o.TimestampType == record.LogAppendTime {
		return b.SetMaxTimestamp(record.LogAppendTime, time.Now().UnixMilli())
	}
	return b.SetMaxTimestamp(record.CreateTime, newest)
}

// validateRecords checks each record of b, and returns the largest timestamp.
func (o *Options) validateRecords(b record.Batch, it *record.Iterator) (int64, error) {
	newest := record.NoTimestamp
	if err := it.Reset(b); err != nil {
		return newest, err
	}
	var rules rules
	rules.set(o, time.Now().UnixMilli())
	if b.TimestampType() == record.LogAppendTime {
		rules.stamped()
	}
	if b.Codec() == record.None || o.MaxDecompressedRecordBytes <= 0 {
		if all, ok := it.Skim(); ok && rules.allow(all) {
			return all.Newest, rules.err()
		}
	}
	for i := 0; it.Next(); i++ {
		r := it.Record()
		if r.Offset != b.BaseOffset()+int64(i) {
			return newest, fmt.Errorf("record %d has offset delta %d", i, r.Offset-b.BaseOffset())
		}
		if err := o.recordFits(b.Codec(), r); err != nil {
			return newest, err
		}
		rules.check(i, r)
		newest = max(newest, r.Timestamp)
	}
	if err := it.Err(); err != nil {
		return newest, err
	}
	return newest, rules.err()
}

// batchFits enforces MaxMessageBytes.
func (o *Options) batchFits(b record.Batch) error {
	if b.Size() > o.MaxMessageBytes {
		return tooLarge(int64(b.Size()), int64(o.MaxMessageBytes), "MaxMessageBytes")
	}
	return nil
}

// tooLarge refuses a batch and names the option that sets the limit.
func tooLarge(size, limit int64, option string) error {
	return fmt.Errorf("%w (Options.%s)", &SizeError{ErrMessageTooLarge, int(min(size, math.MaxInt)), int(limit)}, option)
}
