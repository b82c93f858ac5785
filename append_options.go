package seglog

import ()

// AppendOptions are choices for one append. nil means none.
type AppendOptions struct {
	// Sync overrides Options.Sync if not nil.
	Sync *SyncPolicy
	// Producer makes Append idempotent or transactional. AppendBatch reads it from the batch.
	Producer *Producer
	// LeaderEpoch, if not nil, must be the log's current epoch, or the error is an
	// *EpochError. AppendReplicated also accepts a newer one.
	LeaderEpoch *int32
	// CoordinatorEpoch is for transaction markers. The log refuses an epoch older than the
	// last one that it saw for the producer.
	CoordinatorEpoch int32
	// If makes the append conditional; see EndsAt and KeyAt. If the condition does not
	// hold, the error is a *ConflictError. AppendReplicated and transaction markers take none.
	If Condition
	// MaxProducers, if above 0, refuses a new idempotent producer with ErrTooManyProducers
	// when the log knows so many. The log first forgets those idle for 15 minutes.
	MaxProducers int
	// FirstSequence, if not nil, is the sequence at which a producer that the log does not know
	// must begin. By default that is 0 in a log that never had a record, and any in others.
	FirstSequence *int32
	// Recompress makes AppendBatch store the batch as a broker does: in the codec of
	// Options.Compression, or in none with Options.Uncompressed. MaxMessageBytes then applies to
	// the batch both before and after. If the log sets neither option, the batch stays as it is.
	Recompress bool
}

// unconditional rejects If, for the kinds of append that do not check conditions.
func (o *AppendOptions) unconditional() error {
	if o == nil || o.If == (Condition{}) {
		return nil
	}
	return &OptionError{Field: "If", Value: "set", Want: "none for replicated batches and transaction markers"}
}

func (o *AppendOptions) firstSequence() *int32 {
	if o == nil {
		return nil
	}
	return o.FirstSequence
}

func (o *AppendOptions) producer() *Producer {
	if o == nil {
		return nil
	}
	return o.Producer
}

func (o *AppendOptions) coordinatorEpoch() int32 {
	if o == nil {
		return 0
	}
	return o.CoordinatorEpoch
}

func (o *AppendOptions) leaderEpoch() *int32 {
	if o == nil {
		return nil
	}
	return o.LeaderEpoch
}

// check rejects option values that are out of range.
func (o *AppendOptions) check() error {
	if o == nil || o.Sync == nil {
		return nil
	}
	return inRange("Sync", *o.Sync, SyncAlways, SyncNever)
}

func (o *AppendOptions) sync(log SyncPolicy) SyncPolicy {
	if o != nil && o.Sync != nil {
		return *o.Sync
	}
	return log
}
