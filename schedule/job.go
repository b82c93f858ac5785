package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/latest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// This file converts between jobs and their records, and says what a target accepts.

// Topic is _seglog_schedule, which has the jobs that wait. The first Put creates it.
const Topic = erasure.JobsTopic

const targetHeader = "seglog.job.v1"

// ErrMalformed means that a record of Topic is not a job in a known format. It stays until its id is put or cancelled.
var ErrMalformed = errors.New("malformed job")

// Job is a record that waits for its time.
type Job struct {
	// ID names the job in the whole directory. It must not be empty.
	ID string
	// At is when the job is due, rounded up to a millisecond. It may be in the past, but not zero.
	At time.Time
	// Topic and Partition are the target, which must exist.
	Topic     string
	Partition int32
	// Key, Value and Headers are those of the delivered record. Its timestamp is the time of the delivery.
	Key, Value []byte
	Headers    []seglog.Header
}

func (j *Job) target() txn.TopicPartition {
	return txn.TopicPartition{Topic: j.Topic, Partition: j.Partition}
}

func (j *Job) delivered() seglog.Record {
	return seglog.Record{Key: j.Key, Value: j.Value, Headers: j.Headers}
}

func (j *Job) stored() seglog.Record {
	value, target := j.Value, fmt.Appendf(nil, "%s %d", j.Topic, j.Partition)
	if value == nil {
		value, target = []byte{}, append(target, " null"...)
	}
	own := []seglog.Header{{Key: erasure.JobKeyHeader, Value: j.Key}, {Key: targetHeader, Value: target}, latest.DueHeader(j.At)}
	return seglog.Record{Key: []byte(j.ID), Value: value, Headers: slices.Concat(j.Headers, own)}
}

func tombstone(id string) seglog.Record { return seglog.Record{Key: append([]byte{}, id...)} }

type row = latest.Row[struct{}]

// errGone means that the log has changed since a row was read.
var errGone = errors.New("the job's record has left the log")

// parse returns the job in the record of a row. It shares the record's bytes.
func parse(r *row, stored *seglog.Record) (j Job, _ error) {
	j.ID = r.Key
	if stored.Offset != r.Offset || string(stored.Key) != r.Key {
		return j, errGone
	}
	n := len(stored.Headers) - 3
	if n < 0 || stored.Headers[n].Key != erasure.JobKeyHeader || stored.Headers[n+1].Key != targetHeader || stored.Headers[n+2].Key != latest.DueKey {
		return j, fmt.Errorf("%w at offset %d: its last headers must be %s, %s and %s", ErrMalformed, r.Offset, erasure.JobKeyHeader, targetHeader, latest.DueKey)
	}
	topic, rest, _ := strings.Cut(string(stored.Headers[n+1].Value), " ")
	number, isNull := strings.CutSuffix(rest, " null")
	partition, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return j, fmt.Errorf("%w at offset %d: its header %s is %.300q, want a topic and a partition", ErrMalformed, r.Offset, targetHeader, stored.Headers[n+1].Value)
	}
	if err := r.Err(); err != nil {
		return j, fmt.Errorf("%w at offset %d: %w", ErrMalformed, r.Offset, errors.Unwrap(err))
	}
	j.At, j.Topic, j.Partition, j.Key = time.UnixMilli(r.Due), topic, int32(partition), stored.Headers[n].Value
	if !isNull {
		j.Value = stored.Value
	}
	if n > 0 {
		j.Headers = stored.Headers[:n:n]
	}
	return j, nil
}

// read returns the job of a row. The caller owns it.
func read(log *seglog.Log, r *row) (Job, error) {
	stored, err := log.GetUncommitted(r.Offset)
	if errors.Is(err, seglog.ErrNoRecord) || errors.Is(err, seglog.ErrOffsetOutOfRange) {
		err = errGone
	}
	if err != nil {
		return Job{ID: r.Key}, err
	}
	return parse(r, &stored)
}

// readEach is read for many rows, until visit returns false. It scans the runs of rows that lie close together.
func readEach(ctx context.Context, log *seglog.Log, rows []*row, visit func(*row, Job, error) bool) {
	const widestGap, shortestRun = 8, 16
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].Offset > rows[n-1].Offset && rows[n].Offset <= rows[n-1].Offset+widestGap {
			n++
		}
		run := rows[:n]
		rows = rows[n:]
		if n >= shortestRun {
			for stored, err := range log.Records(ctx, run[0].Offset, &seglog.IterOptions{To: run[n-1].Offset + 1, Isolation: seglog.ReadUncommitted}) {
				if err != nil || stored.Offset > run[0].Offset { // read finds the cause
					break
				} else if stored.Offset < run[0].Offset {
					continue
				}
				stored = stored.Clone()
				if j, err := parse(run[0], &stored); !visit(run[0], j, err) {
					return
				}
				run = run[1:]
			}
		}
		for _, r := range run {
			if j, err := read(log, r); !visit(r, j, err) {
				return
			}
		}
	}
}

// batch collects the records for one append to a partition.
type batch struct {
	records []seglog.Record
	size    int64
	// limit is the most bytes of one record, and fill that of several.
	limit, fill         int64
	needsKey, isBounded bool
}

// batchFor returns an empty batch within the limits of a topic.
func batchFor(dir *seglog.Dir, topic string) *batch {
	o := dir.TopicOptions(topic)
	capacity := cmp.Or(o.MaxBytes, math.MaxInt64)
	limit := min(int64(o.MaxMessageBytes), o.SegmentBytes, capacity)
	if o.Compression != record.None { // it can make records larger
		limit = min(limit-limit/8-32, o.MaxDecompressedBytes, int64(cmp.Or(o.MaxDecompressedRecordBytes, math.MaxInt32)))
	}
	limit -= record.HeaderSize
	return &batch{limit: limit, fill: min(limit, capacity/8), needsKey: o.CleanupPolicy.Compacts(), isBounded: o.MaxBytes > 0}
}

// batchTo returns an empty batch for the target of a job, or why there can be none.
func batchTo(dir *seglog.Dir, tp txn.TopicPartition) (*batch, error) {
	if tp.Topic == Topic || erasure.IsInternal(tp.Topic) {
		return nil, &seglog.OptionError{Field: "Job.Topic", Value: tp.Topic, Want: "a topic that is not internal"}
	}
	if _, err := dir.Hooks().Partition(tp.Topic, tp.Partition); err != nil {
		return nil, err
	}
	return batchFor(dir, tp.Topic), nil
}

// check returns why the partition would refuse a record even alone.
func (b *batch) check(r seglog.Record) error {
	if size := record.RecordSize(r, 0, 0); int64(size) > b.limit {
		return &seglog.SizeError{Err: seglog.ErrMessageTooLarge, Size: size + record.HeaderSize, Limit: int(b.limit) + record.HeaderSize}
	}
	if b.needsKey && r.Key == nil {
		return &seglog.OptionError{Field: "Job.Key", Value: "nil", Want: "a key, because the topic is compacted"}
	}
	return nil
}

func (b *batch) sizeWith(r seglog.Record) int64 {
	return b.size + int64(record.RecordSize(r, int32(len(b.records)), 0))
}

func (b *batch) hasRoom(r seglog.Record) bool { return len(b.records) == 0 || b.sizeWith(r) <= b.fill }

func (b *batch) add(r seglog.Record) { b.size, b.records = b.sizeWith(r), append(b.records, r) }
