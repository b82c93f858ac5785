// Package schedule appends records to their topics at a later time.
//
//	node, err := embedded.Open("data") // or Open, for a Dir that is open already
//	err = node.Schedule().Put(ctx, schedule.Job{ID: "remind-17", At: tomorrow, Topic: "mails", Value: body})
//	waiting, err := node.Schedule().Cancel(ctx, "remind-17")
//
// A job that is due is delivered exactly once to the readers of committed records, also across crashes, and never early.
// It is then an ordinary record, which a consumer.Queue can run. Only an open [Scheduler] delivers jobs: neither
// "logtool serve" nor Kafka does.
//
// # The records of _seglog_schedule, version 1
//
// The topic is compacted, and only its partition 0 is used. A record's key is the id of a job, and its value is the
// job's value. The last committed record of an id counts, and a tombstone means that the job was cancelled or delivered.
// A job has its own headers first, and then exactly these three:
//
//	seglog.job.key.v1  the job's key, which may be null
//	seglog.job.v1      the target's topic and partition, such as "mails 0", or "mails 0 null" if the job's value is null
//	seglog.due.v1      the time, in decimal milliseconds since 1970
//
// If the job's value is null, the record's is empty. Any other record is reported, and never delivered.
//
// A delivery is one transaction of the transactional id seglog-schedule, with the tombstones and the targets' records.
// A job that replaces a waiting one follows a tombstone in the same batch, so an erasure of its key cannot bring the earlier
// one back.
package schedule
