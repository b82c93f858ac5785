package seglog

// This file has the options of an append.

// AppendOptions are choices for one append. nil means none.
type AppendOptions struct {
	// Sync overrides Options.Sync if not nil.
	Sync *SyncPolicy
	// Producer makes Append idempotent or transactional. AppendBatch reads it from the batch.
	Producer *Producer
	// LeaderEpoch, if not nil, must equal the log's current epoch; otherwise the error is an
	// *EpochError. AppendReplicated also accepts a newer epoch.
	LeaderEpoch *int32
	// CoordinatorEpoch applies to transaction markers. The log refuses a marker if this epoch is
	// older than the last coordinator epoch recorded for the producer.
	CoordinatorEpoch int32
	// If makes the append conditional; see EndsAt and KeyAt. When the condition does not hold, the
	// error is a *ConflictError. AppendReplicated and transaction markers do not accept a condition.
	If Condition
	// MaxProducers, if above 0, limits the number of producers that the log tracks. At the limit the
	// log first forgets producers that have been idle for 15 minutes. If it is still at the limit, it
	// refuses a new idempotent producer with ErrTooManyProducers.
	MaxProducers int
	// FirstSequence, if not nil, is the sequence number that the first batch of an unknown producer
	// must have. By default, a log that never had a record requires sequence 0, and any other log
	// accepts any sequence.
	FirstSequence *int32
	// Recompress makes AppendBatch re-encode the batch as a broker does: with the codec
	// Options.Compression, or without compression if Options.Uncompressed is set. MaxMessageBytes
	// then applies to both the original and the re-encoded batch. If the log sets neither option, the
	// batch is stored unchanged.
	Recompress bool
	// ShipAfterSync makes a shipment to the remote store wait until the batch is on the local disk. Without it,
	// the store can get a batch that a power loss then removes from the log. Use it for a decision that must be
	// the same in both, such as the commit of a transaction.
	ShipAfterSync bool
}

// unconditional returns an error if o.If is set. Appends that do not support conditions call it.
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
