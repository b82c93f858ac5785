package manifest

// NewEnd is a truncation, or a roll after a gap, that is committed but may not have reached the other files. Package
// removal completes it.
type NewEnd struct {
	// Number is taken from the numbers of the changes. It is 0 if there is no new end.
	Number int64
	// Offset is where the log ends.
	Offset int64
	// The segment Base has Position bytes, and its batches end at End. If that is below Offset, an empty segment follows.
	Base, Position, End int64
	Flags               EndFlags
	// ID is random, and identifies the rewind.
	ID int64
	// ZeroEnd is checkpoint.EpochMarks.ZeroEnd.
	ZeroEnd int64
}

// EndFlags are the properties of a NewEnd. These numbers are written to disk and never change.
type EndFlags int64

const (
	// Truncates is absent only for a roll.
	Truncates EndFlags = 1 << iota
	// Splits says that the batch at Position stays, with its records below Offset.
	Splits
	// Empties says that all segments go, also the remote ones. The log starts at Offset.
	Empties
	// Thinned says that a removed record may have replaced another in a compaction.
	Thinned
	// EndsTransactions says that a transaction may lose more than the removed local batches show.
	EndsTransactions
	// Marked says that the log had the file seglog.untouched.deleted. If that is gone, a broker has loaded the log.
	Marked
)

// Has reports whether a flag is set.
func (e NewEnd) Has(flag EndFlags) bool { return e.Flags&flag != 0 }

// Empties reports whether that flag is set.
func (e NewEnd) Empties() bool { return e.Has(Empties) }

// Splits reports whether that flag is set.
func (e NewEnd) Splits() bool { return e.Has(Splits) }

// HasGap reports whether the offsets just below Offset have no batch.
func (e NewEnd) HasGap() bool { return e.End < e.Offset }

// BeginsSegment reports whether the log gets a new, empty segment at Offset.
func (e NewEnd) BeginsSegment() bool { return e.HasGap() || e.Has(Empties) }

// Edit returns the edit that commits e.
func (e NewEnd) Edit() Edit {
	return edit(opEnd, e.Number, e.Offset, e.Base, e.Position, e.End, int64(e.Flags), e.ID, e.ZeroEnd)
}

func (a Args) newEnd() NewEnd {
	return NewEnd{a[0], a[1], a[2], a[3], a[4], EndFlags(a[5]), a[6], a[7]}
}

// Completed records that the files and the state have the new end.
func Completed() Edit { return edit(opCompleted) }
