package mirror

import (
	"cmp"
	"context"
	"runtime"
	"slices"

	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// minPrefetch is the least that a step asks of one partition. A broker sends nothing if the next batch is
// larger, except for the first partition of a request.
const minPrefetch = 1<<20 + 64<<10

// readAt tells where a step reads a partition. It returns the cursor and the first offset to read.
type readAt func(*partition) (cur *cursor, from int64)

// prefetch reads about `budget` bytes of the partitions if the source is a cluster, and returns the partitions
// that this step should copy. It lowers their `stop` to the end of what was read. It takes two round trips: one
// for the records, and then one for the records that checkLast compares.
//
// A partition that this did not serve is read by its own requests, which also report its errors. But if the
// responses had no room for it, it waits for the next step.
func (c *Copier) prefetch(ctx context.Context, parts []*partition, at readAt, budget int, committed bool) []*partition {
	source, remote := c.source.(*clusterSource)
	if !remote {
		return parts
	}
	var reads, checks []kafka.Read
	for _, p := range parts {
		if _, from := at(p); from < p.until {
			reads = append(reads, kafka.Read{Partition: p.log.(remoteLog).Partition, Offset: from, Bytes: int32(max(budget/len(parts), minPrefetch))})
		}
	}
	if len(reads) == 0 {
		return parts
	}
	if budget >= maxBudget/2 {
		runtime.GC() // or the responses of several steps would stay in memory; the rest of the heap is small
	}
	ends := source.client.Prefetch(ctx, reads, int32(budget), committed)
	parts = slices.DeleteFunc(parts, func(p *partition) bool {
		cur, from := at(p)
		in := p.log.(remoteLog).Partition
		end, served := ends[in]
		if served && end > max(from, p.next) {
			p.stop, p.prefetched = min(end, p.until), true
			checks = appendCheck(checks, p, cur)
		}
		return !served && from < p.until && in != reads[0].Partition
	})
	source.client.Prefetch(ctx, checks, int32(budget), false)
	return parts
}

// prefetchLast reads the records that checkLast compares when the partitions of the topics are attached.
// cursorOf returns nil for a partition without a position.
func (c *Copier) prefetchLast(ctx context.Context, topics []Topic, cursorOf func(*partition) *cursor) {
	source, remote := c.source.(*clusterSource)
	if !remote {
		return
	}
	var checks []kafka.Read
	for _, t := range topics {
		for n := range t.Logs {
			p := c.parts[offsetslog.TopicPartition{Topic: t.Name, Partition: n}]
			if !c.due(p) {
				continue
			}
			if cur := cursorOf(p); cur != nil {
				checks = appendCheck(checks, p, cur)
			}
		}
	}
	source.client.Prefetch(ctx, checks, maxBudget, false)
}

// appendCheck appends the read that compareLast makes, if it makes one.
func appendCheck(checks []kafka.Read, p *partition, cur *cursor) []kafka.Read {
	if cur.Last < p.bounds.Start || cur.Last >= p.bounds.End {
		return checks
	}
	return append(checks, kafka.Read{Partition: p.log.(remoteLog).Partition, Offset: cur.Last, Bytes: int32(cmp.Or(p.lastBatch, minBudget))})
}
