package segment

import (
	"encoding/binary"
	"fmt"

	"github.com/seglog/seglog/internal/base/hooks"
	"github.com/seglog/seglog/record"
)

func init() { hooks.ScannerCount = (*Scanner).countRecords }

// countRecords returns the number of records in the current batch, and whether they are control records. The number is -1 for
// a legacy wrapper.
//
// It reads only the header of a batch of magic 2 if the batch's offsets confirm the number, or if the batch is large.
// Otherwise it verifies the checksum.
func (c *Scanner) countRecords() (n int64, control bool, _ error) {
	h, err := c.Header()
	if err != nil {
		return 0, false, err
	}
	if h.Magic == record.MagicV2 {
		head, err := c.window(record.HeaderSize)
		if err != nil {
			return 0, false, err
		}
		n = int64(int32(binary.BigEndian.Uint32(head[countPosition:])))
		if n == width(h) || (0 <= n && n < width(h) && h.Size >= seekChunk) {
			return n, record.Attributes(binary.BigEndian.Uint16(head[attributesPosition:])).Control(), nil
		}
	}
	b, err := c.Checked()
	if err != nil {
		return 0, false, err
	}
	if n = int64(b.Count()); h.Magic == record.MagicV2 && (n < 0 || n > width(h)) {
		return 0, false, c.misplaced(h, fmt.Errorf("%d records in %d offsets: %w", n, width(h), record.ErrInvalid))
	}
	return n, b.IsControl(), nil
}

// The positions of two fields in a header of magic 2.
const attributesPosition, countPosition = 21, record.HeaderSize - 4
