// Package crc32c computes CRC-32C (Castagnoli), the checksum of record batches and of seglog's own files.
package crc32c

import "hash/crc32"

// Table serves code that needs a hash.Hash32, or chooses between this checksum and another.
var Table = crc32.MakeTable(crc32.Castagnoli)

// Sum is the checksum of b.
func Sum(b []byte) uint32 { return Update(0, b) }

// Update extends a checksum: if sum is the checksum of some data, Update returns the checksum of that
// data followed by b.
func Update(sum uint32, b []byte) uint32 { return crc32.Update(sum, Table, b) }
