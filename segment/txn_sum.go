package segment

import (
	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/txnindex"
)

// A transaction index has no checksum, and a wrong entry would show aborted records or hide committed ones. So a segment
// keeps a checksum of its list, which its log records. A list that does not match counts as lost, and is rebuilt.
// Entries that no checksum covers, such as Kafka's, get one only after the log has compared them with its batches.

// The values of Segment.listTrust.
const (
	listTrusted     = iota
	listUnchecked   // no checksum covered the whole list when it was first opened
	listUncheckable // and damaged batches have prevented the comparison
)

// listSum is the CRC-32C of the first entries of a list. The zero value is no checksum.
type listSum struct {
	entries int64
	crc     uint32
}

// emptyList is the checksum of a list that is known to be empty. An empty file without it may have lost its entries.
var emptyList = listSum{crc: 1}

func (sum listSum) with(t AbortedTxn) listSum {
	var entry [txnindex.EntrySize]byte
	return listSum{sum.entries + 1, crc32c.Update(sum.crc, txnindex.AppendEntry(entry[:0], t))}
}

// AbortedSum returns the checksum of the first entries of the list, unless the segment has never read or written it.
func (s segmentHooks) AbortedSum() (entries int64, crc uint32, known bool) {
	if sum := s.listSum.Load(); sum != nil {
		return sum.entries, sum.crc, true
	}
	return 0, 0, false
}

// Unchecked reports whether the list must be compared with the batches before a reader relies on it. The segment must
// be acquired.
func (s segmentHooks) Unchecked() bool {
	return s.listTrust.Load() == listUnchecked && s.open.aborted.usesFile()
}

// AcceptAborted lets readers rely on an unchecked list. If the batches have confirmed it, it also gets a checksum.
// The segment must be acquired, and the caller must prevent concurrent appends and truncations.
func (s segmentHooks) AcceptAborted(confirmed bool) error {
	if !confirmed {
		s.listTrust.Store(listUncheckable)
		return nil
	}
	sum := emptyList
	for t, err := range s.open.txn.All() {
		if err != nil {
			return err
		}
		sum = sum.with(t)
	}
	s.listSum.Store(&sum)
	s.listTrust.Store(listTrusted)
	return nil
}

// appendToList appends an entry to the list's file.
func (s *Segment) appendToList(t AbortedTxn) error {
	before := int64(s.open.txn.Len())
	if err := s.open.txn.Append(t); err != nil {
		return err
	}
	sum := emptyList
	if known := s.listSum.Load(); known != nil && before > 0 {
		sum = *known
	}
	if sum.entries == before && s.listTrust.Load() == listTrusted {
		sum = sum.with(t)
		s.listSum.Store(&sum)
	}
	return nil
}

// createList creates the list's file if it is missing, and gives an empty list its checksum.
func (s *Segment) createList() error {
	if err := s.open.txn.Create(); err != nil {
		return err
	}
	if sum := emptyList; s.open.txn.Len() == 0 && s.listTrust.Load() == listTrusted {
		s.listSum.Store(&sum)
	}
	return nil
}

// forgetListSum precedes a change of the list's entries.
func (s *Segment) forgetListSum() { s.listSum.Store(new(listSum)) }

// matchesSum compares the opened list with its checksum, and extends that to all entries if they are trusted.
func (s *Segment) matchesSum() (bool, error) {
	want, sum := listSum{}, emptyList
	known := s.listSum.Load()
	if known != nil {
		want = *known
	} else if s.opts.AbortedSum != nil && s.opts.Suffix == "" {
		want.entries, want.crc = s.opts.AbortedSum(s.base)
	}
	for t, err := range s.open.txn.All() {
		if err != nil {
			return false, err
		}
		if sum = sum.with(t); sum.entries == want.entries && sum != want {
			return false, nil
		}
	}
	if sum.entries < want.entries {
		return false, nil
	}
	// Without AbortedSum there is no log that could check the list. A writer opens a suffix only on its own output.
	checks := s.opts.AbortedSum != nil && (s.opts.Suffix == "" || s.opts.ReadOnly)
	if known == nil && checks && sum != want && (s.earlierSum == nil || sum != *s.earlierSum) {
		s.listTrust.Store(listUnchecked)
	}
	if s.listTrust.Load() != listTrusted {
		sum = want
	}
	s.listSum.Store(&sum)
	return true, nil
}
