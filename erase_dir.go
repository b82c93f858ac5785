package seglog

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/erasure"
)

// This file erases the same keys from several partitions.

// DirEraseResult says what Dir.Erase has removed or, in a dry run, would remove.
type DirEraseResult struct {
	// Partitions has the outcome of each partition, in the order of the call. It is empty if the options were refused.
	Partitions []ErasedPartition
	// KeyRecords is EraseResult.KeyRecords for all partitions together. Those of the partitions are nil.
	KeyRecords []int64
}

// Erase is [Log.Erase] for each of the partitions, of which it uses only Topic and Partition. It takes them in the given
// order, so put a topic before those that get its retries and dead letters. The topic of package schedule
// always comes first, so that a job which is delivered meanwhile is found in its target. After a failure in one partition it goes on
// with the next. The error joins those of all partitions. EraseOptions.Offsets needs a single partition.
//
// A loop over Log.Erase costs the number of keys, and the number of the directory's partitions, for each log. Erase
// prepares the keys, lists the directory, and waits for readers and for the store only once.
func (d *Dir) Erase(ctx context.Context, partitions []PartitionInfo, opts *EraseOptions) (result DirEraseResult, err error) {
	call, err := newEraseCall(ctx, opts)
	switch {
	case err != nil:
	case len(partitions) == 0:
		err = &OptionError{Field: "partitions", Value: "empty", Want: "at least one"}
	case len(partitions) > 1 && len(opts.Offsets) > 0:
		err = &OptionError{Field: "Offsets", Value: fmt.Sprintf("set for %d partitions", len(partitions)), Want: "one partition, because each has offsets of its own"}
	}
	if err != nil {
		return result, fmt.Errorf("erase %s: %w", d.path, err)
	}
	result.Partitions = make([]ErasedPartition, len(partitions))
	for _, jobs := range []bool{true, false} {
		for i, p := range partitions {
			if jobs != (p.Topic == erasure.JobsTopic) {
				continue
			}
			var log *Log
			err := waiting.Err(ctx)
			if err == nil {
				log, err = d.Hooks().Partition(p.Topic, p.Partition)
			}
			result.Partitions[i].Err = err
			if err == nil {
				call.erase(log, i, &result.Partitions[i])
			}
		}
	}
	result.KeyRecords = call.complete()
	errs := make([]error, len(partitions))
	for i := range errs {
		errs[i] = result.Partitions[i].Err
	}
	return result, errors.Join(errs...)
}
