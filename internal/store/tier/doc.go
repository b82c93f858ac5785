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
// docs/reference/format/remote-segments.md describes the objects and the local files.
package tier
