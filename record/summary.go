package record

// Summary holds the facts about a batch that a scan over a log needs. They all come from the batch's
// header.
type Summary struct {
	Magic        int8
	Size         int   // of the whole batch
	BaseOffset   int64 // legacy wrappers: the last offset, see Batch.BaseOffset
	LastOffset   int64
	MaxTimestamp int64 // NoTimestamp if none
	LeaderEpoch  int32 // NoLeaderEpoch if none
	ProducerID   int64 // NoProducerID if none
	// Transactional is true for a batch of a transaction, and for its marker.
	Transactional bool
}

// Summarize reads the batch header at the start of b. b needs to hold only the first HeaderSize bytes
// of the batch, or the whole batch if the batch is smaller. The errors are the same as for Parse,
// except that ErrShort means that b does not hold the whole header.
func Summarize(b []byte) (Summary, error) {
	f, err := ParseFrame(b)
	if err != nil {
		return Summary{}, err
	}
	header, err := f.headerSize()
	if err != nil {
		return Summary{}, err
	}
	if len(b) < header {
		return Summary{}, ErrShort
	}
	s := Batch{b[:header:header]}.Summary()
	s.Size = f.Size
	return s, nil
}

// Summary returns the summary of b, like Summarize.
func (b Batch) Summary() Summary {
	return Summary{
		Magic: b.Magic(), Size: b.Size(),
		BaseOffset: b.BaseOffset(), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp(),
		LeaderEpoch: b.LeaderEpoch(), ProducerID: b.ProducerID(), Transactional: b.IsTransactional(),
	}
}
