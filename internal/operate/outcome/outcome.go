// Package outcome has what logtool needs to know of an error, also of one in another process: its kind, and the advice.
package outcome

import (
	"errors"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// The kinds of errors.
var (
	ErrDamage   = errors.New("damage found")
	ErrNotFound = errors.New("not found")
)

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// IsDamage reports whether err means that stored data is corrupt.
func IsDamage(err error) bool {
	var badIndex *index.CorruptError // offset index or time index
	return errors.As(err, &badIndex) || isAny(err, ErrDamage, seglog.ErrCorrupt, seglog.ErrOverlap, partitionlist.ErrLost,
		record.ErrCorrupt, record.ErrInvalid, checkpoint.ErrCorrupt, producerstate.ErrCorrupt, txnindex.ErrCorrupt)
}

// IsNotFound reports whether err means that there is no such offset, time, group or partition.
func IsNotFound(err error) bool {
	return isAny(err, ErrNotFound, seglog.ErrNoTransaction, seglog.ErrOffsetOutOfRange, seglog.ErrNoRecord, seglog.ErrNoPartition,
		offsetslog.ErrUnknownPartition, offsetslog.ErrGroupNotFound)
}

// Hinted is an error with a suggestion.
type Hinted struct {
	error
	Try string
}

func (e *Hinted) Unwrap() error { return e.error }

// Hint attaches a suggestion to err, unless that is nil.
func Hint(err error, try string) error {
	if err == nil {
		return nil
	}
	return &Hinted{err, try}
}
