package segment

import (
	"runtime/debug"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// This file has the scan of a look-up by time, from a time index entry to the first batch that is new enough.

// maxTimestampField is the position of the largest timestamp in the header of a batch of magic 2.
const maxTimestampField = 35

// SkipToTime is the fast path of SeekTime, for the usual case in a mapped file. e is the last time index entry that is
// older than timestamp, and c was just reset to the offset index's entry for e.Offset.
//
// It steps over the batch headers to the first batch whose largest timestamp is at or above timestamp, copies that batch,
// and returns true. It makes the checks of SeekTime: the batch of e must confirm that entry, and each later batch that it
// passes must have a valid CRC, because nothing else shows a damaged timestamp. It returns false for anything
// unusual, including a scan of more than two index intervals. c must then be reset.
func (c *Scanner) SkipToTime(e timeindex.Entry, timestamp int64) (ok bool) {
	indexed := e.Timestamp >= 0                              // the scan has not passed the batch of e
	if c.seg.checkOpen() != nil || (!indexed && c.pos > 0) { // without e, nothing would confirm the offset index
		return false
	}
	c.beginLookup(c.end)
	defer c.seg.memory.catch(debug.SetPanicOnFault(true), &ok)
	memory := c.mapped(c.pos, c.pos+record.HeaderSize)
	if memory == nil {
		return false
	}
	prefetchInterval(memory[min(c.pos, int64(len(memory))):])
	mayPass := 2 * max(c.seg.opts.IndexIntervalBytes, DefaultIndexIntervalBytes)
	for c.pos+record.HeaderSize <= int64(len(memory)) {
		h := (*[record.HeaderSize]byte)(memory[c.pos:])
		first, last, newest := int64(be.Uint64(h[:])), lastOffsetIn(h), int64(be.Uint64(h[maxTimestampField:]))
		next := c.pos + int64(be.Uint32(h[lengthField:])) + record.LogOverhead
		if int8(h[magicField]) != record.MagicV2 || next < c.pos+record.HeaderSize || next > c.end || first <= c.last || last < first {
			return false
		}
		needed := min(next+record.HeaderSize, c.end)
		if needed > int64(len(memory)) {
			if memory = c.mapped(c.pos, needed); memory == nil {
				return false
			}
		}
		if newest >= timestamp {
			c.reach = needed + lookupReach
			return !indexed && c.fill(memory[c.pos:needed])
		}
		if needed < next+record.HeaderSize {
			return false // no batch follows
		}
		confirmed := false
		switch {
		case mayPass < 0:
			return false
		case !indexed:
			mayPass -= next - c.pos
		case newest > e.Timestamp, first > e.Offset, (last >= e.Offset && newest != e.Timestamp):
			return false // the entry is wrong
		default: // the entry confirms the timestamp, and the next header confirms the size
			indexed = last < e.Offset
			confirmed = indexed || int64(be.Uint64(memory[next:])) == last+1
		}
		if !confirmed && crc32c.Sum(memory[c.pos+crcCovers:next]) != be.Uint32(h[crcPosition:]) {
			return false
		}
		c.passed, c.before, c.last = c.pos, c.last, last
		c.moveTo(next)
	}
	return false
}
