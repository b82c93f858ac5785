// Package seglog is an embeddable commit log that stores its data in Apache
// Kafka's own on-disk format.
//
// A [Log] is one partition: a directory of segments, each a file of record
// batches with two sparse indexes. What it writes, a Kafka broker and Kafka's
// tools read; what they write, it reads.
//
//	log, err := seglog.Open("orders-0", seglog.AppOptions())
//	at, err := log.Append([]seglog.Record{{Key: key, Value: value}}, nil)
//	rec, err := log.Get(at.BaseOffset)
//	for rec, err := range log.Records(ctx, seglog.FromStart, nil) { ... }
//
// A [Dir] is a log directory, as a broker has it: many partitions that share one lock,
// one limit of open files, one goroutine that maintains and one that compacts them.
//
//	dir, err := seglog.OpenDir("kafka-logs", seglog.AppDirOptions())
//	log, err := dir.CreatePartition("orders", 0, nil) // and later dir.Partition("orders", 0)
//
// Package [github.com/seglog/seglog/consumer] reads a Dir in groups, and goes on after a restart
// where it has stopped.
//
// # Durability
//
// Append returns when its batch is on disk, unless [Options.Sync] says
// otherwise. A batch is stored whole or not at all, across errors and crashes.
// After a failed sync the log can be read, but refuses writes until you open it again.
// Do not move the directory of an open log: see [ErrMoved].
//
// # Retention
//
// By default a Dir deletes records after 7 days, as Kafka does. [AppDirOptions] keeps
// them for ever. A Log that you open alone applies no retention by itself.
//
// # Concurrency
//
// All methods of Log and Dir may be called from any goroutine. Reading is safe during
// retention, compaction and truncation.
//
// # Contexts
//
// When a context ends a call of any package of seglog, errors.Is matches the error with
// both ctx.Err() and context.Cause(ctx).
//
// # Bytes
//
// Slices passed in are not kept after a call returns. Slices handed out belong
// to the caller where the documentation says so (Get), and are otherwise valid
// until the next step of the iteration that yielded them; Record.Clone makes a
// copy to keep.
package seglog
