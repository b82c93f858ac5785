// Package segment reads and writes one segment of a log, in Kafka's format: a file of record batches and
// its two sparse indexes.
//
//	00000000000000041022.log        batches, one after another
//	00000000000000041022.index      offset -> position, one entry per 4 KiB of log
//	00000000000000041022.timeindex  timestamp -> offset, one entry per 4 KiB of log
//
// The number in the names is the base offset: no record in the segment has a smaller offset. The .log
// is the source of truth. The indexes only shorten the scan, and can be rebuilt from it. A look-up
// begins with a binary search of an index: [github.com/seglog/seglog/internal/files/mapped.View.Floor].
//
// # Start with File
//
// [CreateFile] begins a segment, [ResumeFile] continues one, and [OpenFile] reads any .log file of seglog
// or Kafka.
//
//	f, err := segment.CreateFile(dir, 0, nil)
//	offset, err := f.Append(record.Record{Key: key, Value: value})
//	r, err := f.Get(offset)
//	r, err = f.GetByTime(noon.UnixMilli())
//	for r, err := range f.Records(f.Base()) { ... }
//	err = f.Close()
//
// A log is a directory of segments. When one is large enough, close it, and create the next at its
// [File.NextOffset]. To find an offset, take the last segment whose base offset is not above it. Package
// seglog does this with a skip list ([github.com/seglog/seglog/internal/engine/segmentset]),
// adds locking, retention and compaction, and opens such a directory.
//
// # The engine's interface
//
// File is built on [Segment] and [Scanner], as package seglog is. You need those, and the rest of this
// package, only to manage open files, recovery and renames yourself.
package segment

// A look-up passes through these files:
//
//	lookup.go           the steps that File and Log share
//	scan_skip*.go       the scan from an index entry to a batch, by offset or by time
//	scan.go, order.go   reading a batch, and checking its CRC and its offsets
//	copy.go, memory.go  reading through the mapping, where the page cache has the bytes
//	seek.go             reading with one pread, where it does not
//	pages.go            keeping what was read, for a scan that seeks for each page
//	read_ahead.go       reading ahead of a scan that goes backwards
//	find*.go            wrong index entries, damage, and long scans by time
//	position_cache*.go  the cache for large and compressed batches
