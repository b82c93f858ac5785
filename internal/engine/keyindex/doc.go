// Package keyindex maps each key of a log to the offsets of the records that may have that key.
//
// The index reads the log like any other reader, so appends do no work for it. It consists of runs,
// one file each, that cover consecutive ranges of offsets. A run that is missing, damaged or does not
// match the log is rebuilt.
//
// A lookup may return false positives but never misses a record, so the caller must compare the keys.
//
// # The file format
//
// The file of a run is named after its first offset, in 20 digits, with the suffix .keyindex. A run covers
// its offsets regardless of segments. It ends after 131,072 records with a key, or after 64 MiB of keys and
// values. All numbers are big-endian, and "at" is a position in bytes.
//
//	at  type                 field
//	0   4 bytes              magic: "SLKI"
//	4   uint32               version: 1
//	8   int64                first offset
//	16  int64                the offset after the last
//	24  int64                base, to which the offsets in the entries are relative
//	32  int64                how many bytes of keys and values the run covers
//	40  int64, int64         segment and position of the last batch that it covers
//	56  uint32, uint32       checksum and size of that batch
//	64  uint32, uint32       number of entries, and number of words in the filter
//	72  uint64 each          the words of a Bloom filter of the hashes; filter.place chooses the bits
//	    uint32, uint32 each  for each block of 512 entries: its first hash, and its CRC-32C
//	    uint32               CRC-32C of everything above
//	    uint32, uint32 each  the entries, sorted: the hash, which is the CRC-32C of the key, and the
//	                         offset minus the base
//
// A file is rebuilt if a checksum is wrong, or if the log has another batch in the place of the last one. One
// change goes unnoticed: a truncation that the index has not seen, followed by other records of the same size
// and then by the very same last batch, timestamps included. The files must be deleted after such a change.
package keyindex
