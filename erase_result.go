package seglog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/engine/rewrite"
)

// This file has the result of an erasure, and its notes for people.

// EraseResult says what Erase has removed or, in a dry run, would remove. After an error it has what was removed
// until then.
type EraseResult struct {
	// Records is the number of erased records. Offsets has their offsets, in at most 10,000 ranges. MoreOffsets is
	// true if those are not all.
	Records     int64
	Offsets     []OffsetRange
	MoreOffsets bool
	// Deleted counts further erased records, which were below the log start but still in the first segment.
	Deleted int64
	// KeyRecords has, for each of EraseOptions.Keys, the number of records that the search has found: in the log, below
	// its start, and in Files. After an error, not all of them are erased.
	KeyRecords []int64
	// Segments lists the segments that were written.
	Segments []ErasedSegment
	// Files has the paths of the removed files that recovery, a repair or a standby had set aside. Each had a chosen
	// record, and no other readable one.
	Files []string
	// End is the log end offset when the call began. Later records were not looked at.
	End int64
	// Remains says what may still have the bytes.
	Remains EraseRemains
	// Clients says what the consumers of a Kafka broker would meet in the rewritten segments. The JSON of
	// "logtool erase" has it as kafka_stalls, kafka_emptied and notes.
	Clients EraseClients
	Elapsed time.Duration
}

// EraseClients says where consumers may stop if a Kafka broker serves the log. It does not apply to seglog's server.
type EraseClients struct {
	// Stalls has the ranges without records at which kafkajs and kafka-go may stop, or kafka-go may panic or read old
	// records again. The list has at most 10,000 ranges. It assumes these segments, and the clients' default fetch
	// size of about 1 MB. With smaller fetches, or on a replica that rolls elsewhere, they can stop at any empty batch.
	Stalls []OffsetRange
	// Emptied has the offsets of the segments that stay without records, if the directory is a Kafka broker's.
	// Kafka's retention deletes such a segment as soon as it is the oldest, which resets the consumers that are still in it.
	// While it is the first segment, Kafka also finds no record for the timestamp 0. A segment stays only at the log end,
	// beside a damaged one, or if it and its neighbour span more than 2^31 offsets.
	Emptied []OffsetRange
}

// Notes returns a line of text for each kind of problem.
func (c EraseClients) Notes() (notes []string) {
	if n := len(c.Stalls); n > 0 {
		note := fmt.Sprintf("if Kafka serves this log, kafkajs and kafka-go may stop or fail at offset %d; move their groups to offset %d when they get there",
			c.Stalls[0].First, c.Stalls[0].Next)
		if n > 1 {
			note += fmt.Sprintf(" (the first of %d such places)", n)
		}
		notes = append(notes, note)
	}
	if n := len(c.Emptied); n > 0 {
		note := fmt.Sprintf("Kafka's retention deletes %v early, because their segments have no record; move the groups that are there to offset %d, or they will be reset",
			c.Emptied[0], c.Emptied[0].Next)
		if n > 1 {
			note += fmt.Sprintf(" (the first of %d such ranges)", n)
		}
		notes = append(notes, note)
	}
	return notes
}

func (c *EraseClients) add(s rewrite.Erased, forKafka bool) {
	c.Stalls = append(c.Stalls, s.Stalls[:min(len(s.Stalls), rewrite.MaxErasedRanges-len(c.Stalls))]...)
	if forKafka && s.Emptied {
		c.Emptied = erasure.Merge(append(c.Emptied, OffsetRange{First: s.Base, Next: s.Next}))
	}
}

// ErasedSegment is a segment that has lost records, or whose gap at the log end was covered. It includes the segments
// without records that were merged into it.
type ErasedSegment struct {
	// NextOffset is the base offset of the next segment.
	BaseOffset, NextOffset int64
	// Records counts the erased records, including those below the log start.
	Records       int64
	Before, After Volume
}

// EraseRemains says what may still have erased records. A log does not know its one-time backups or the targets of
// copies, so only Notes names those.
type EraseRemains struct {
	// Stores has the URLs of the log's remote stores, whose earlier restore points have the records.
	Stores []string
	// Until is the time by which the store to which the log ships has no object with the records. That needs a writer
	// that runs then and may delete, and a window that is not raised. Otherwise the first clean-up after the window
	// removes them. Until is zero if the log was not opened for shipping. It is later than the end of the window by a
	// twelfth of the window and two intervals of shipping, because the writer looks for expired points only that often.
	Until time.Time
	// RestoredCopy is true if the directory was restored, and has not yet shipped to that store. All points of the
	// store then have the records, also the latest.
	RestoredCopy bool
	// Replicas has the node ids of the other replicas of a Kafka partition.
	Replicas []int32
	// Files has the paths that Erase has left alone: files that were set aside and may have a record, other
	// directories of the partition, copies beside it such as "orders-0.bak", archives inside it, which Erase does not
	// unpack, and the targets of segments that were symbolic links.
	Files []string
	// Topics has the other topics of the log directory to which a consumer.Queue or a share group may have copied the
	// records, as retries or dead letters, and the topic of package schedule, where more may wait. Erase there too.
	Topics []string
	// Tombstones counts the erased tombstones, and LastTombstone is the offset of the last one. A consumer that had not
	// read a tombstone never learns of the deletion, so its cache keeps the key's old value.
	Tombstones, LastTombstone int64
}

// Notes returns a line of text for each place that may still have the bytes.
func (r EraseRemains) Notes() (notes []string) {
	until := "until they expire"
	if !r.Until.IsZero() {
		until = "until " + r.Until.UTC().Format(time.RFC3339) + " if a writer runs then with the same window"
	}
	for _, store := range r.Stores {
		notes = append(notes, fmt.Sprintf("earlier restore points in %s, %s", store, until))
	}
	if len(r.Stores) > 0 {
		notes = append(notes, "a standby that is stopped or behind, until it has caught up, and the files that a standby has set aside")
	}
	if r.RestoredCopy {
		notes = append(notes, "the store from which this directory was restored, also its latest point")
	}
	for _, node := range r.Replicas {
		notes = append(notes, fmt.Sprintf("the replica on node %d", node))
	}
	copies := slices.DeleteFunc(slices.Clone(r.Topics), func(topic string) bool { return topic == erasure.JobsTopic })
	if len(copies) > 0 {
		notes = append(notes, "retries and dead letters in the topics "+strings.Join(copies, ", "))
	}
	if len(copies) < len(r.Topics) {
		notes = append(notes, "jobs that wait in the topic "+erasure.JobsTopic)
	}
	if r.Tombstones > 0 {
		notes = append(notes, fmt.Sprintf("the cache of a consumer that had not read the erased tombstone at offset %d", r.LastTombstone))
	}
	notes = append(notes, r.Files...)
	if len(r.Files) > 0 && len(r.Stores) > 0 {
		notes = append(notes, "the store's copies of such files, also in its latest point; they expire only after you remove the files")
	}
	return append(notes, "backups, and the targets of copies and forwarders", "the disk's free blocks, which are not overwritten")
}
