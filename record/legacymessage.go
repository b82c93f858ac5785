package record

// LegacyMessage returns the encoded message of magic 0 or 1 from which the current record was decoded,
// including its offset and size fields. For an uncompressed message this equals Batch.Bytes. The
// result is nil for a record of magic 2 and before the first record. The bytes are valid for as long
// as the record's key and value are.
func (it *Iterator) LegacyMessage() []byte { return it.entry }
