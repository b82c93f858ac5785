package reading

// Invalidations tells a reader that keeps records or offsets in memory when they may no longer be those of the log.
type Invalidations interface {
	// Lowerings counts the truncations, and the times that the high watermark was lowered. Either can end an iteration
	// early without an error. An iteration has reached an offset if the read limit is still at or above that offset
	// afterwards, and if the count, taken after that check, is the same as before the limit was first read.
	Lowerings() int64
	// Erasures returns a value that an erasure changes after it has removed records, and before it returns. Take it
	// before a read. As long as it stays the same, no finished erasure has removed a record of that read. It is 0 if the
	// log has never had an erasure.
	Erasures() int64
	// Closed reports whether Close has begun. Only then can the partition get another Log, which counts the later erasures.
	Closed() bool
	// HasErased reports whether offset, which once had a record, is a gap that only an erasure explains.
	HasErased(offset int64) bool
	// DelayErasures keeps erasures from returning until `end` is called. A caller that copies records to another log calls
	// it first, and then reads the records or checks that they still exist. No copy is then written after their erasure.
	DelayErasures() (end func())
	// Erasing reports whether an erasure is searching or rewriting the log. In the topic of package schedule, an erasure
	// that is not yet running when DelayErasures has returned waits before it begins.
	Erasing() bool
}
