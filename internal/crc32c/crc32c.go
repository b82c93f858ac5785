// Package crc32c computes the checksum of record batches, CRC-32C (Castagnoli), as hash/crc32
// does, and twice as fast where the processor multiplies 512 bits without carries at once: a
// log spends a tenth to a third of its time on checksums.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// Sum is the checksum of b.
func Sum(b []byte) uint32 { return Update(0, b) }

// Update returns the checksum of the data that sum covers, followed by b.
func Update(sum uint32, b []byte) uint32 {
	if len(b) >= leastFolded && canFold() {
		return ^fold(^sum, b, &folds)
	}
	return crc32.Update(sum, table, b)
}
