package erasure

import (
	"github.com/seglog/seglog/record"
)

// This file keeps an older value of a key from becoming its latest.

// maxKeyBytes limits the memory for the keys that are checked in one pass. Each key also costs keyOverhead.
const maxKeyBytes, keyOverhead = 32 << 20, 96

// Log is the interface through which a Selection reads a log.
type Log interface {
	// Stored visits the batches with offsets of r that are not below the log start.
	Stored(r Range, visit func(record.Batch) error) error
	// Where returns sorted, disjoint ranges that include all records of the keys.
	Where(keys [][]byte) ([]Range, error)
	// Records visits the records of r in order, without those that are known to be aborted. The argument
	// `committed` is false if the record's transaction may yet abort, or if it is not below the high watermark.
	Records(r Range, visit func(r *record.Record, committed bool) error) error
}

// history is what a pass has seen of one key.
type history struct {
	kept   int64 // offset of the last record that stays, or -1
	erased int64 // offset of a chosen record that follows one that stays, and that no committed one follows; or -1
}

// CheckLatest refuses to erase the latest record of a key by its offset while an older record of that key stays. It
// reads the chosen offsets, and then all records that may have their keys.
func (s *Selection) CheckLatest(log Log) error {
	keys, bytes := map[string]*history{}, 0
	for _, r := range s.offsets {
		if r.First <= s.Start { // no older record stays
			continue
		}
		err := log.Records(Range{First: r.First, Next: min(r.Next, s.End)}, func(r *record.Record, _ bool) error {
			if r.Key == nil || s.hasKey(r) || keys[string(r.Key)] != nil {
				return nil
			}
			keys[string(r.Key)] = &history{kept: -1, erased: -1}
			bytes += len(r.Key) + keyOverhead
			if bytes < maxKeyBytes {
				return nil
			}
			full := keys
			keys, bytes = map[string]*history{}, 0
			return s.checkKeys(log, full)
		})
		if err != nil {
			return err
		}
	}
	return s.checkKeys(log, keys)
}

func (s *Selection) checkKeys(log Log, keys map[string]*history) error {
	if len(keys) == 0 {
		return nil
	}
	list := make([][]byte, 0, len(keys))
	for key := range keys {
		list = append(list, []byte(key))
	}
	ranges, err := log.Where(list)
	if err != nil {
		return err
	}
	for _, r := range ranges {
		err := log.Records(Range{First: r.First, Next: min(r.Next, s.End)}, func(r *record.Record, committed bool) error {
			switch h := keys[string(r.Key)]; {
			case h == nil || r.Key == nil:
			case s.overlaps(r.Offset, r.Offset):
				if h.kept >= 0 {
					h.erased = r.Offset
				}
			case committed:
				h.kept, h.erased = r.Offset, -1
			case h.erased < 0:
				h.kept = r.Offset
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	var first *history
	for _, h := range keys {
		if h.erased >= 0 && (first == nil || h.erased < first.erased) {
			first = h
		}
	}
	if first == nil {
		return nil
	}
	return refusal("the log is compacted, and without offset %d the older record at offset %d would be the latest of its key; "+
		"erase the key, or first append and commit a new value or a tombstone", first.erased, first.kept)
}
