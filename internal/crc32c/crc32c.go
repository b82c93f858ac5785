// Package crc32c computes CRC-32C (Castagnoli), the checksum of record batches. It gives the same
// results as hash/crc32, but is twice as fast on processors with 512-bit carry-less multiplication.
// That matters because a log spends a tenth to a third of its time on checksums.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// maxShort is the input size above which hash/crc32 is faster than short, because it works on three parts at once.
const maxShort = 512

// Sum is the checksum of b.
func Sum(b []byte) uint32 { return Update(0, b) }

// Update extends a checksum: if sum is the checksum of some data, Update returns the checksum of that
// data followed by b.
func Update(sum uint32, b []byte) uint32 {
	if len(b) >= leastFolded && canFold() {
		return ^fold(^sum, b, &folds)
	}
	if len(b) <= maxShort && hasShort() {
		return ^short(^sum, b)
	}
	return crc32.Update(sum, table, b)
}
