package logreader

import (
	"context"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// truncatedAhead is a log in which each iteration meets a truncation to offset 50.
type truncatedAhead struct{ Reader }

func (truncatedAhead) Batches(context.Context, int64, *seglog.IterOptions) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		yield(record.Batch{}, &seglog.TruncationError{Offset: 70, TruncatedTo: 50, End: 50})
	}
}

func TestATruncationAheadOfABatchNamesTheOffsetThatSkipsNothing(t *testing.T) {
	o := NewOutcomes(truncatedAhead{testkit.OpenLog(t, t.TempDir(), seglog.Options{})})
	defer o.Close()
	for offset, want := range map[int64]string{20: "read again from offset 20", 60: "read again from offset 50"} {
		opts := record.BuilderOptions{BaseOffset: offset, Producer: &record.Producer{ID: 1}, Transactional: true}
		b, err := record.Parse(testkit.BatchAt(t, opts, seglog.Record{Offset: offset, Timestamp: 1}))
		require.NoError(t, err)
		_, err = o.Aborted(t.Context(), b)
		require.ErrorIs(t, err, seglog.ErrTruncated)
		require.ErrorContains(t, err, want)
	}
}
