package leaderepoch

import (
	"cmp"
	"slices"
)

// A Collector derives the epochs of a log from its batch headers. No checksum covers a batch's
// epoch, but epochs never decrease. So the Collector trusts the longest non-decreasing subsequence
// of batches, and prefers the lower epoch on a tie. The zero value is ready.
type Collector struct {
	// best holds, for each epoch, the best history that ends in that epoch. It is sorted by ascending
	// epoch, and the batch counts ascend too.
	best  []*history
	first int64 // offset of the first batch
}

// A history is a linked list of entries, from the latest entry to the earliest.
type history struct {
	Entry
	before    *history
	batches   int64 // number of batches that are consistent with this history
	confirmed bool  // more than one batch has the latest epoch
}

// maxLoneStep is the largest epoch increase that is trusted if only the last batch shows it. No later
// batch can contradict such an epoch, and a wrong epoch would fence every later leader.
const maxLoneStep = 1 << 20

// Add processes the epoch and offset of the next batch. It ignores a batch without an epoch.
func (c *Collector) Add(epoch int32, offset int64) {
	if epoch < 0 || offset < 0 {
		return
	}
	if len(c.best) == 0 {
		c.first = offset
	}
	i, found := slices.BinarySearchFunc(c.best, epoch, func(h *history, epoch int32) int { return cmp.Compare(h.Epoch, epoch) })
	if !found {
		h := &history{Entry: Entry{epoch, c.first}}
		if i > 0 {
			h.StartOffset, h.before, h.batches = offset, c.best[i-1], c.best[i-1].batches
		}
		c.best = slices.Insert(c.best, i, h)
	}
	c.best[i].batches++
	c.best[i].confirmed = found
	if i+1 < len(c.best) && c.best[i+1].batches <= c.best[i].batches {
		c.best = slices.Delete(c.best, i+1, i+2)
	}
}

// Entries returns the epochs and where they begin.
func (c *Collector) Entries() []Entry {
	if len(c.best) == 0 {
		return nil
	}
	h := c.best[len(c.best)-1]
	if !h.confirmed && h.before != nil && h.Epoch-h.before.Epoch > maxLoneStep {
		h = h.before
	}
	var entries []Entry
	for ; h != nil; h = h.before {
		entries = append(entries, h.Entry)
	}
	slices.Reverse(entries)
	return entries
}
