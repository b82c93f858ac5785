package mirror

import (
	"cmp"
	"context"
	"runtime"
	"slices"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// minPrefetch is the smallest number of bytes that prefetch requests from one partition. It is a little more
// than Kafka's default max.message.bytes, because a broker may omit a batch that is larger than the requested
// size.
const minPrefetch = 1<<20 + 64<<10

// readAt returns a partition's cursor, and the source offset at which the round starts to read.
type readAt func(*partition) (cur *cursor, from int64)

// prefetch reads about `budget` bytes from the partitions, if the source is a cluster. It takes two round
// trips. The first round trip fetches the new records. The second round trip fetches the last copied record of
// each partition, for checkLast.
//
// prefetch returns the partitions that this round should copy. It sets partition.stop to the end of the
// fetched records, or to partition.until if it has fetched none. If the fetch has failed for a partition, that
// partition is returned too, so that the caller gets the error when it reads the partition. If the responses
// had no room for a partition, that partition is omitted and waits for the next round.
//
// The result `full` reports whether the budget may have limited a response.
func (c *Copier) prefetch(ctx context.Context, parts []*partition, at readAt, budget int, committed bool) (_ []*partition, full bool) {
	for _, p := range parts {
		p.stop, p.prefetched = p.until, false
	}
	source, remote := c.source.(*clusterSource)
	if !remote {
		return parts, false
	}
	var reads, checks []kafka.Read
	for _, p := range parts {
		if _, from := at(p); from < p.until {
			reads = append(reads, kafka.Read{Partition: p.log.(remoteLog).Partition, Offset: from, Bytes: int32(max(budget/min(len(parts), 8), minPrefetch))})
		}
	}
	if len(reads) == 0 {
		return parts, false
	}
	source.client.DropPrefetched()
	if budget >= maxBudget/2 {
		// Free the responses of earlier rounds now, so that they do not accumulate in memory. The collection
		// is cheap, because the rest of the heap is small.
		runtime.GC()
	}
	ends, full := source.client.Prefetch(ctx, reads, int32(budget), committed)
	parts = slices.DeleteFunc(slices.Clone(parts), func(p *partition) bool {
		cur, from := at(p)
		in := p.log.(remoteLog).Partition
		end, served := ends[in]
		if served && end > max(from, cur.Next) {
			p.stop, p.prefetched = min(end, p.until), true
			checks = appendCheck(checks, p, cur)
		}
		return !served && from < p.until && in != reads[0].Partition
	})
	source.client.Prefetch(ctx, checks, int32(budget), false)
	return parts, full
}

// prefetchLast fetches the last copied record of each partition that is about to be attached, so that checkLast
// finds the record in memory. It has an effect only if the source is a cluster. The function cursorOf must
// return nil for a partition without a position.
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

// appendCheck adds a read of the last copied record to `checks`, for compareLast. It adds nothing if that
// record is outside the source's bounds.
func appendCheck(checks []kafka.Read, p *partition, cur *cursor) []kafka.Read {
	if cur.Last < p.bounds.Start || cur.Last >= p.bounds.End {
		return checks
	}
	return append(checks, kafka.Read{Partition: p.log.(remoteLog).Partition, Offset: cur.Last, Bytes: int32(cmp.Or(p.lastBatch, minBudget))})
}
