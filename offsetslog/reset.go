package offsetslog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog"
)

// Target is a position that offsets can be reset to. The functions that return a Target are named after
// the options of kafka-consumer-groups.sh.
type Target struct {
	name string
	// The function `find` computes the new offset for one partition. The argument `at` holds the
	// partition's committed offset and the bounds of its log. The result may be outside those bounds;
	// the caller checks the result.
	find func(search timeSearch, at Lag) (int64, error)
}

// timeSearch finds the first record of one partition at or after a time.
type timeSearch func(time.Time) (seglog.TimestampOffset, bool, error)

// ToEarliest resets to the start of the log.
func ToEarliest() Target {
	return Target{"to earliest", func(_ timeSearch, at Lag) (int64, error) { return at.Start, nil }}
}

// ToLatest resets to the end of the log.
func ToLatest() Target {
	return Target{"to latest", func(_ timeSearch, at Lag) (int64, error) { return at.End, nil }}
}

// ToCurrent resets to the committed offset, or to the end of the log if nothing is committed.
func ToCurrent() Target {
	return Target{"to current", func(_ timeSearch, at Lag) (int64, error) {
		if at.Offset < 0 {
			return at.End, nil
		}
		return at.Offset, nil
	}}
}

// ToOffset resets to the given offset.
func ToOffset(offset int64) Target {
	return Target{fmt.Sprintf("to offset %d", offset), func(timeSearch, Lag) (int64, error) { return offset, nil }}
}

// ShiftBy resets to the committed offset plus n. n may be negative. The reset fails for a partition
// that has no committed offset.
func ShiftBy(n int64) Target {
	return Target{fmt.Sprintf("shift by %d", n), func(_ timeSearch, at Lag) (int64, error) {
		if at.Offset < 0 {
			return 0, errors.New("there is no committed offset to shift")
		}
		if n > math.MaxInt64-at.Offset {
			return math.MaxInt64, nil
		}
		return at.Offset + n, nil
	}}
}

// ToTime resets to the first record whose timestamp is t or later. If there is no such record, it
// resets to the end of the log.
func ToTime(t time.Time) Target {
	return Target{"to " + t.UTC().Format("2006-01-02T15:04:05.000Z"), func(search timeSearch, at Lag) (int64, error) {
		found, ok, err := search(t)
		if err != nil || !ok {
			return at.End, err
		}
		return found.Offset, nil
	}}
}

// ByDuration is equivalent to ToTime(time.Now().Add(-d)).
func ByDuration(d time.Duration) Target {
	t := ToTime(time.Now().Add(-d))
	t.name = "by duration " + d.String()
	return t
}

// GroupOffset is the offset of a group in one partition.
type GroupOffset struct {
	Group string
	TopicPartition
	Offset int64
}

// ToOffsets resets each partition to the offset given for it in the map.
func ToOffsets(offsets map[TopicPartition]int64) Target {
	return Target{"to given offsets", func(_ timeSearch, at Lag) (int64, error) {
		if offset, ok := offsets[at.TopicPartition]; ok {
			return offset, nil
		}
		return 0, errors.New("no offset is given for the partition")
	}}
}

// ResetRequest specifies a group, the partitions to reset, and the position to reset them to.
type ResetRequest struct {
	Group string
	// Partitions selects the partitions; nil means all partitions that have a committed offset.
	Partitions []TopicPartition
	To         Target
	// Clamp replaces an offset outside the log with the nearest valid offset, as Kafka's tool does.
	// Without Clamp, such a partition fails with ErrOutOfRange.
	Clamp bool
	// Execute makes Reset commit the new offsets. Without Execute, Reset is a dry run that only returns
	// the new offsets.
	Execute bool
}

// ResetRow is the result of Reset for one partition.
type ResetRow struct {
	// Before is the lag before the reset. If ResetRow.Err is set, the partition is left unchanged.
	Before Lag
	// Offset is the new offset, and Lag is the lag after the reset. Both are -1 if Err is set.
	Offset, Lag int64
	// Clamped means that the requested offset is outside the log, and Offset is the nearest valid
	// offset instead.
	Clamped bool
	Err     error
}

var errNoTarget = fmt.Errorf("%w: no target", ErrInvalidRequest)

// Reset moves the committed offsets of a group. It returns ErrNonEmptyGroup if the group has members,
// or a consumer or queue that runs in this process (ErrAssigned). Otherwise it returns a row for each partition.
// If a row has an Err, that partition is left unchanged. The offsets of all other partitions are written in one
// commit, with metadata that begins with "reset".
func (s *Store) Reset(ctx context.Context, r ResetRequest) ([]ResetRow, error) {
	if r.To.find == nil {
		return nil, errNoTarget
	}
	op := Describe
	if r.Execute {
		op = Read
	}
	p, err := s.group(ctx, op, r.Group)
	if err != nil {
		return nil, err
	}
	if err := p.mayReset(r.Group); err != nil {
		return nil, err
	}
	end, err := p.beginReset(r.Group, nil)
	if err != nil {
		return nil, err
	}
	defer end()
	fetched, err := s.Fetch(ctx, FetchRequest{Group: r.Group, Partitions: r.Partitions})
	if err != nil {
		return nil, err
	}
	lags, logs := make([]Lag, len(fetched)), make([]*seglog.Log, len(fetched))
	for i, f := range fetched {
		lags[i], logs[i] = s.lagOf(f)
	}
	rows, commit := r.Plan(lags, func(i int, t time.Time) (seglog.TimestampOffset, bool, error) { return logs[i].OffsetAtOrAfter(t) })
	if !r.Execute || len(commit.Offsets) == 0 {
		return rows, nil
	}
	if err = s.Commit(ctx, commit); errors.Is(err, ErrUnknownMember) {
		err = ErrNonEmptyGroup // a member joined after the check
	}
	return rows, err
}

func (p *partition) mayReset(group string) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	switch g := p.mu.groups[group]; {
	case g != nil && g.state() != Empty:
		return fmt.Errorf("%w: its state is %s", ErrNonEmptyGroup, g.state())
	case g.isShare():
		return errShareGroup
	}
	return nil
}

// Plan computes what Reset does, for partitions that need not be in a Dir. It returns a row for each lag,
// and the commit that applies the rows without an error. search finds the first record at or after a
// time in the partition of lags[i].
func (r *ResetRequest) Plan(lags []Lag, search func(i int, t time.Time) (seglog.TimestampOffset, bool, error)) ([]ResetRow, CommitRequest) {
	rows, commit := make([]ResetRow, len(lags)), CommitRequest{Group: r.Group}
	for i, at := range lags {
		rows[i] = r.row(at, func(t time.Time) (seglog.TimestampOffset, bool, error) { return search(i, t) })
		if rows[i].Err == nil {
			commit.Offsets = append(commit.Offsets, Commit{
				TopicPartition: at.TopicPartition, Offset: rows[i].Offset, LeaderEpoch: -1,
				Metadata: "reset " + r.To.name, TopicID: at.TopicID,
			})
		}
	}
	return rows, commit
}

func (r *ResetRequest) row(at Lag, search timeSearch) ResetRow {
	row := ResetRow{Before: at, Offset: -1, Lag: -1, Err: at.Err}
	row.Before.Err = nil
	if r.To.find == nil {
		row.Err = errNoTarget
	}
	if row.Err != nil {
		return row
	}
	offset, err := r.To.find(search, at)
	if err != nil {
		row.Err = err
		return row
	}
	if held := min(max(offset, at.Start), at.End); held != offset {
		if !r.Clamp {
			row.Err = fmt.Errorf("%w: %d is not in %d to %d", ErrOutOfRange, offset, at.Start, at.End)
			return row
		}
		offset, row.Clamped = held, true
	}
	row.Offset, row.Lag = offset, at.End-offset
	return row
}
