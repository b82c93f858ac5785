package segment

import (
	"hash/crc32"

	"github.com/seglog/seglog/internal/files/txnindex"
)

// A transaction index has no checksum, and a wrong entry would show aborted records or hide committed ones. So a segment
// keeps a checksum of its list, which its log records. A list that does not match counts as lost, and is rebuilt.

// listSum is the CRC-32C of the first entries of a list.
type listSum struct {
	entries int64
	crc     uint32
}

func (sum listSum) with(t AbortedTxn) listSum {
	var entry [txnindex.EntrySize]byte
	return listSum{sum.entries + 1, crc32.Update(sum.crc, castagnoli, txnindex.AppendEntry(entry[:0], t))}
}

// AbortedSum returns the checksum of the first entries of the list, unless the segment has never read or written it.
func (s segmentHooks) AbortedSum() (entries int64, crc uint32, known bool) {
	if sum := s.listSum.Load(); sum != nil {
		return sum.entries, sum.crc, true
	}
	return 0, 0, false
}

// appendToList appends an entry to the list's file.
func (s *Segment) appendToList(t AbortedTxn) error {
	before := int64(s.open.txn.Len())
	if err := s.open.txn.Append(t); err != nil {
		return err
	}
	var sum listSum
	if known := s.listSum.Load(); known != nil {
		sum = *known
	}
	if sum.entries == before {
		sum = sum.with(t)
		s.listSum.Store(&sum)
	}
	return nil
}

// forgetListSum precedes a change of the list's entries.
func (s *Segment) forgetListSum() { s.listSum.Store(new(listSum)) }

// matchesSum compares the opened list with its checksum, and extends that to all entries.
func (s *Segment) matchesSum() (bool, error) {
	var want, sum listSum
	if known := s.listSum.Load(); known != nil {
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
	s.listSum.Store(&sum)
	return true, nil
}
