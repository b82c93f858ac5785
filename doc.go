// Package seglog is a durable commit log that a program embeds. It stores its data in Apache Kafka's
// own on-disk format, so a Kafka broker can read a log that seglog wrote, and the reverse.
//
// A [Log] is a directory of records, each with a number, its offset.
//
// # Append and read
//
//	log, err := seglog.Open("orders-0", seglog.AppOptions())
//	at, err := log.Append([]seglog.Record{{Key: key, Value: value}}, nil)
//	for rec, err := range log.Records(ctx, seglog.FromStart, nil) { ... }
//
// [Log.Append] stores all of its records or none, and by default returns when they are on disk. If it
// fails, it has stored nothing, unless the error matches [ErrUnconfirmed]. [Log.AppendAsync] does not
// wait for the disk, and [Log.AppendLater] joins small appends. IterOptions.Follow waits for new
// records, and [Log.Cursor] steps in both directions.
//
// # Find by offset, time and key
//
//	rec, err := log.Get(at.BaseOffset)
//	for rec, err := range log.Records(ctx, seglog.FromStart, &seglog.IterOptions{Since: from, Until: to}) { ... }
//	rec, found, err := log.LatestByKey(ctx, key) // set Options.KeyIndex, or it scans
//
// # Keep a table
//
// Package [github.com/seglog/seglog/table] keeps the latest value of each key in memory, with
// conditional writes and keys that expire. For state of your own, see [Log.CheckPosition].
//
//	users, err := table.Open(ctx, log, table.JSON[User](), nil)
//	offset, err := users.Put(ctx, "ann", User{Plan: "team"})
//	user, found, err := users.Get("ann")
//
// # Run jobs
//
// A [Dir] holds many logs, as partitions of topics. Package [github.com/seglog/seglog/embedded] opens
// one with its consumer groups ([github.com/seglog/seglog/consumer]), transactions
// ([github.com/seglog/seglog/txn]) and jobs for later ([github.com/seglog/seglog/schedule]).
//
//	node, err := embedded.Open("data")
//	mails, err := node.Dir().EnsurePartition("mails", 0) // append to it for a job that runs now
//	err = node.Schedule().Put(ctx, schedule.Job{ID: "remind-17", At: tomorrow, Topic: "mails", Value: body})
//	queue := consumer.Queue{Topic: "mails", Group: "mailer", Delays: []time.Duration{time.Minute}}
//	err = queue.Run(ctx, node.Dir(), node.Groups(), send) // retries, and keeps dead letters
//
// # Operate
//
//   - Records stay until you set a limit, such as Options.RetentionTime. A Dir applies it in the
//     background. For a Log that you open alone, call [Log.ApplyRetention].
//   - [Log.Erase] removes chosen records now. [Verify] finds damage, and [Repair] repairs it.
//   - [DirOptions.Remote] backs up continuously to S3 or a directory, and [TakeOver] restores.
//   - Package [github.com/seglog/seglog/operate] adds health, metrics, and logtool beside the program.
//   - Package [github.com/seglog/seglog/server] serves a Dir to Kafka clients.
//
// # Rules for all calls
//
// All methods of Log and Dir may be called from any goroutine, also during retention, compaction and
// truncation. After a failed sync, a log refuses writes until you open it again. Do not move the
// directory of an open log: see [ErrMoved].
//
// When a call in any package of seglog fails because its context ended, the error matches both
// ctx.Err() and context.Cause(ctx) under errors.Is.
//
// seglog does not retain the slices that you pass in after the call returns. A returned slice belongs
// to the caller if the method's documentation says so, as for Get. Otherwise the slice is valid only
// until the next step of the iteration that yielded it. Use Record.Clone to keep a copy.
package seglog
