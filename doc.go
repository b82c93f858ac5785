// Package seglog is an embeddable commit log that stores its data in Apache
// Kafka's own on-disk format.
//
// A [Log] is one partition: a directory of segments, each a file of record batches with two sparse
// indexes. A Kafka broker and Kafka's tools can read a log that seglog wrote, and seglog can read a
// log that Kafka wrote.
//
//	log, err := seglog.Open("orders-0", seglog.AppOptions())
//	at, err := log.Append([]seglog.Record{{Key: key, Value: value}}, nil)
//	rec, err := log.Get(at.BaseOffset)
//	for rec, err := range log.Records(ctx, seglog.FromStart, nil) { ... }
//
// To find an offset, a skip list ([github.com/seglog/seglog/internal/engine/segmentset]) gives the
// segment, and a binary search of its index ([github.com/seglog/seglog/internal/files/mapped.View.Floor])
// gives the position where a short scan starts.
//
// A [Dir] is a log directory like a broker's. Its partitions share one lock, one limit on open files,
// one maintenance goroutine and one compaction goroutine.
//
//	dir, err := seglog.OpenDir("kafka-logs", seglog.AppDirOptions())
//	log, err := dir.CreatePartition("orders", 0, nil) // and later dir.Partition("orders", 0)
//
// [PartitionFor] chooses the partition of a key as Kafka's Java producer does.
//
// # Other packages
//
//   - [github.com/seglog/seglog/embedded] opens a Dir with its consumer groups and transactions in
//     one call. Start with [Open], and move there when you need those.
//   - [github.com/seglog/seglog/consumer] reads a Dir in groups, and resumes after a restart.
//   - [github.com/seglog/seglog/txn] runs transactions across partitions and committed offsets.
//   - [github.com/seglog/seglog/server] serves a Dir to Kafka clients.
//   - [github.com/seglog/seglog/server/servertest] starts a broker for a test.
//   - [github.com/seglog/seglog/segment] writes and reads a single segment, without a Log.
//
// # Ways to append
//
// Use [Log.Append] unless another row fits better.
//
//	method            takes            returns when the records are   use it to
//	Append            records          as durable as Options.Sync     append, by default
//	AppendContext     records          as durable as Options.Sync     wait for space at Options.MaxBytes
//	AppendAsync       records          written; see Ticket.Durable    share one fsync among many appends
//	AppendAsyncWith   records          written; see Ticket.Durable    do the same with AppendOptions
//	AppendLater       records          buffered; see Pending.Wait     join small appends into one batch
//	AppendBatch       one batch        as durable as Options.Sync     store what a producer has encoded
//	AppendReplicated  batches          as durable as Options.Sync     copy a log, keeping its offsets
//
// Written records have their offsets, are visible to readers and survive a crash of the process.
// Durable records also survive a power loss. Buffered records have none of these properties.
//
// # Ways to sync
//
// By default Append syncs, and you need none of these.
//
//	call               returns when                                  use it to
//	Log.Sync           all records so far are durable                sync after appends that did not wait
//	Log.WaitDurable    the records below an offset are durable       wait for one record, with a context
//	Ticket.Durable     the records of one AppendAsync are durable    do the same without its offset
//	Log.SyncLocal      the records below an offset are on the disk   order two writes, and not wait for a store
//	Log.Flush          the records of AppendLater are written        end a series of AppendLater
//	Dir.KeepSynced     its context ends                              sync all logs soon after each append
//
// Durable means on the disk. With [RemoteOptions.Sync] it means on the disk and in the remote store.
//
// [Log.Flush] is not Kafka's flush.ms: it is like a producer's flush. The broker's flush.ms and
// flush.messages are [Options.FlushInterval] and [Options.FlushMessages].
//
// # Ways to back up and restore
//
// To back up continuously, set [DirOptions.Remote]: the Dir then ships its changes to that store once a
// second. With [Options.Tiered], older segments can leave the disk and are read from the store.
// Call [TakeOver] before OpenDir, so that a lost directory is restored, and [InitStore] once before the first run.
//
//	call                    from                    to                       use it to
//	Dir.Ship, Log.Ship      an open Dir or Log      its own store            wait until the store has everything
//	Dir.BackupTo            an open Dir             another store            add one restore point
//	BackupTo                a closed directory      a store                  do the same, also for a Kafka broker
//	Dir.Backup, Log.Backup  an open Dir or Log      a local directory        keep one copy, and update it
//	TakeOver                a store                 a directory, if empty    restore, and become the store's writer
//	OpenStandby             a store                 a directory              follow, and replace a lost writer
//	RestoreFrom             a store, at any point   an empty directory       get a copy; the writer goes on
//	Restore                 the result of Backup    an empty directory       get that copy back
//	VerifyBackup            a store                 a report                 check every restore point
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
// Records are kept until you set a limit, such as Options.RetentionTime. A Dir applies the limits in the
// background. For a Log that you open alone, call [Log.ApplyRetention].
//
// # Concurrency
//
// All methods of Log and Dir may be called from any goroutine. Reading is safe during
// retention, compaction and truncation.
//
// # Contexts
//
// When a call in any package of seglog fails because its context ended, the error matches both
// ctx.Err() and context.Cause(ctx) under errors.Is.
//
// # Bytes
//
// seglog does not retain the slices that you pass in after the call returns. A returned slice belongs
// to the caller if the method's documentation says so, as for Get. Otherwise the slice is valid only
// until the next step of the iteration that yielded it. Use Record.Clone to keep a copy.
package seglog
