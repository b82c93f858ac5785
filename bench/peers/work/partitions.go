package work

import (
	"errors"
	"fmt"
	"os"
)

// PartitionStore keeps many logs in one directory.
type PartitionStore interface {
	// Append returns when the record is on disk. Many goroutines call it at once.
	Append(partition int, r *Record) error
	// Scan calls f for each record of a partition, in order.
	Scan(partition int, f func(*Record) error) error
	Close() error
}

// partitioned measures synced appends. Each writer goes round all partitions.
func partitioned(t *task) error {
	if err := os.MkdirAll(t.Dir, 0o755); err != nil {
		return err
	}
	if t.spec.OpenPartitions == nil {
		return lacking("not measured with partitions")
	}
	s, err := t.spec.OpenPartitions(t.Dir, t.Partitions, t.Goroutines)
	if err != nil {
		return err
	}
	sources := make([]*Source, t.Goroutines)
	for w := range sources {
		sources[w] = t.source.Sibling(1)
	}
	counts, err := t.together("rec/s", func(w int, i int64) error {
		return s.Append(t.partitionOf(w, i), &sources[w].Batch(int64(w)<<writerShift+i, 1)[0])
	})
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}
	if s, err = t.spec.OpenPartitions(t.Dir, t.Partitions, 1); err != nil {
		return err
	}
	return errors.Join(t.verifyPartitions(s, counts), s.Close())
}

// partitionOf spreads the writers evenly, and moves each on by one partition for each record.
func (t *task) partitionOf(writer int, n int64) int {
	return (writer*t.Partitions/t.Goroutines + int(n)) % t.Partitions
}

// verifyPartitions checks that each record is in its partition, once, and in its writer's order.
func (t *task) verifyPartitions(s PartitionStore, counts []int64) error {
	seen := make([]int64, len(counts))
	for p := range t.Partitions {
		least := make([]int64, len(counts))
		err := s.Scan(p, func(r *Record) error {
			number, err := t.source.NumberOf(r)
			if err != nil {
				return err
			}
			w, n := int(number>>writerShift), number&(1<<writerShift-1)
			if w < 0 || w >= len(counts) || n < least[w] || n >= counts[w] || t.partitionOf(w, n) != p {
				return fmt.Errorf("record %d of writer %d is out of place in partition %d", n, w, p)
			}
			least[w] = n + 1
			seen[w]++
			return t.source.CheckNumber(r, number)
		})
		if err != nil {
			return err
		}
	}
	for w := range seen {
		if seen[w] != counts[w] {
			return fmt.Errorf("%d records of writer %d, want %d", seen[w], w, counts[w])
		}
	}
	return nil
}
