package producerstate

import (
	"github.com/seglog/seglog/record"
)

// EndMarker returns the end-of-transaction marker in a control batch. It returns false if there is no
// marker, for example because compaction has emptied the batch.
func EndMarker(b record.Batch, it *record.Iterator) (m record.EndTxnMarker, offset int64, ok bool) {
	if it.Reset(b) != nil || !it.Next() {
		return m, 0, false
	}
	r := it.Record()
	m, err := record.ParseEndTxnMarker(r.Key, r.Value)
	return m, r.Offset, err == nil
}
