package server

import (
	"time"

	"github.com/seglog/seglog"
)

// fetchRepeats remembers some of the offsets from which a connection got records.
type fetchRepeats struct {
	served  [32]uint64 // hashes of partition and offset; a collision costs one needless check
	checked time.Time
}

// checkRepeatedFetches reads the first batch again if a client asks for records that it has just got.
// With Options.NoFetchChecksums only the client checks them, and this is how a client behaves that finds a wrong
// checksum. The log reports any damage to its Dir. A connection causes at most one check a second.
func (c *conn) checkRepeatedFetches(parts []fetchPartition) {
	r := &c.fetcher.repeats
	for i := range parts {
		p := &parts[i]
		if p.size() == 0 {
			continue
		}
		const spread = 0x9e3779b97f4a7c15 // Fibonacci hashing
		hash := (uint64(p.offset) + uint64(p.partition)<<40 + 1) * spread
		slot := &r.served[hash>>59]
		if *slot == hash && time.Since(r.checked) >= time.Second {
			r.checked = time.Now()
			if p.offset >= p.log.Tiers().LocalStart {
				for range p.log.Batches(c.ctx, p.offset, &seglog.IterOptions{To: p.offset + 1, Isolation: seglog.ReadUncommitted}) {
					break
				}
			}
		}
		*slot = hash
	}
}
