package compaction

import (
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/record"
)

// Slice returns a new batch that holds the records of b in the offset range [from, to). b must have
// magic 2 and cover that range. The records keep their timestamps and sequence numbers.
func Slice(b record.Batch, from, to int64) (record.Batch, error) {
	return logfiles.SliceBatch(b, from, to)
}
