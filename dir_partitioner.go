package seglog

import (
	"encoding/binary"
	"math"
)

// This file chooses the partition for a key.

// PartitionFor returns the partition, from 0 to partitions-1, that Kafka's Java producer chooses for
// a key: the key's murmur2 hash without its sign bit, modulo the number of partitions. It returns -1
// if partitions is not positive. Adding partitions to a topic moves most keys.
//
// A nil key is hashed like an empty key. Kafka's producers instead spread records without a key over
// all partitions, so you may choose any partition for such a record.
func PartitionFor(key []byte, partitions int32) int32 {
	if partitions <= 0 {
		return -1
	}
	return int32(murmur2(key)&math.MaxInt32) % partitions
}

// murmur2 is the 32-bit MurmurHash2 with Kafka's seed (Utils.murmur2).
func murmur2(data []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		k := binary.LittleEndian.Uint32(data) * m
		h = (h * m) ^ ((k ^ k>>24) * m)
	}
	if len(data) > 0 {
		var tail [4]byte
		copy(tail[:], data)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
