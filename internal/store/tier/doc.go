// Package tier describes the remote segments of a log, and reads them from the remote store.
//
// # Model
//
// A remote segment, also called a tiered segment, is a sealed segment that has a readable copy in the store.
// The segment is offloaded once its local files are removed. The copy is three objects, in the layout of
// Aiven's plugin for Kafka's tiered storage: the unchanged .log file, all indexes joined in one object, and a
// manifest. Package backup uploads and deletes these objects.
//
// A log keeps a List with one Segment for each remote segment, and stores the List in its file seglog.tiers.
// A reader gets a File for a Segment, searches the indexes, and then reads the batches with a
// segment.Scanner.
//
// A File reads through a Cache, which downloads ranges of objects. A cached range is called a piece. There
// are two kinds of reader. A look-up downloads only what it needs. A scan reads sequentially, and the cache
// reads ahead of it. Either kind may be non-blocking: it then gets ErrPending instead of waiting for a
// download. See Access.
//
// # Files
//
//	segment.go   Segment, its validation, and the errors of damaged objects
//	list.go      List, the file seglog.tiers, the spare file and the offloaded file
//	describe.go  building the indexes object and the manifest from a .log file
//	manifest.go  the JSON types of the manifest
//	seek.go      finding a batch by offset or time, and finding aborted transactions
//	file.go      File, the size of each download, and read-ahead
//	cache.go     Cache, its pieces, and eviction
//	download.go  downloading, decompressing and checking one piece
//	rebuild.go   rebuilding a lost or damaged indexes object from the records
//	window.go    reading a whole remote file without the cache, and checking its batches
//
// # The objects of a segment
//
// The three objects have the key segments/TOPIC-TOPICID/PARTITION/BASE-ID and a suffix. A log without a topic
// id has an id of zeros, and a log whose directory is not named like a partition has the topic "log". The
// objects are written in this order:
//
//	.log           The segment, unchanged. The backup uploads it whether or not the log is tiered.
//	.indexes       Five sections without gaps, each in the format of Kafka's file: the offset index, the
//	               time index, the producer snapshot at the next segment's base offset, the leader
//	               epochs up to there, and the transaction index.
//	.rsm-manifest  The plugin's JSON at its version 1: the sections of .indexes, a fixed chunk size of 4
//	               MiB, and the segment's offsets, largest timestamp and epochs.
//
// A lost or damaged .indexes object is rebuilt from the .log object, with the same layout and under the same
// key. If the log lacks the producer snapshot or the leader epochs, that section is filled with zeros and
// gets the size 0. The list then has a new indexes_crc.
//
// The two sparse indexes are built for ranged requests, whatever index.interval.bytes is. A batch has an
// entry if it begins 16 KiB or more after the last entry, or if it or the next batch has 16 KiB or more. So
// two entries are 32 KiB or more apart only if they belong to a large batch and to the batch after it, and a
// look-up never downloads a large batch that it does not need.
//
// The objects of a segment that retention has removed stay for the backup's window, and an offset that was
// truncated can be in several objects. So only the history says which objects make up a log. A listing of the
// store does not.
//
// # The file seglog.tiers
//
// This file in a partition's directory lists the tiered segments. It is at version 1, and is replaced
// atomically. Each line but the last is a JSON object. The last line has the CRC-32C of all bytes before it.
//
//	{"version":1,"history":"9f2c…","store":"s3://bucket/prod","start":0}
//	{"key":"segments/orders-…/0/00000000000000000000-…","base":0,"last":4095,"next":4096,"size":1048210,…}
//	crc 43d7bb79
//
// In the first line, "history" is the id of the history that keeps the objects, and "store" is a URL for
// messages. "start" is the log start offset; seglog.state then has the local start. Each further object is a
// [Segment]:
//
//	key                   the key of the segment's objects, without a suffix
//	base, last, next      its base offset, its last offset, and the base offset of the segment after it
//	size, modified        the size of its .log file, and that file's time in milliseconds
//	max_timestamp         its largest timestamp, or -1
//	aborted_from          the lowest first offset in its transaction index, or 2^63-1. A reader below
//	                      that offset needs no request for that index.
//	sections              "at" and "size" of each of the five sections of .indexes
//	log_crc, indexes_crc  the CRC-32C of the two objects
//	foreign, chunks       only for a segment that Aiven's plugin has written
//
// A segment is added before its local files are removed, and is dropped before a truncation changes them. The
// file is removed with its last segment. The history has the same JSON objects under the key "remote" of a
// folder, and a restore writes the file from there.
//
// # Other local files
//
// The empty file seglog-needs-remote-store.index exists while the partition has offloaded segments. Kafka
// cannot parse its name, and so refuses to start instead of serving a part of the log. To seglog it shows
// that a missing seglog.tiers was lost.
//
// The file seglog.tiers.spare reserves the space for the next list. On a full disk that list is written into
// it, so that segments can still be offloaded.
//
// The files in remote-log-index-cache are ranges of objects, and mean nothing to a later process.
package tier
