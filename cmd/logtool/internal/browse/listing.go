package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Cursor has an offset for each partition. In a URL it reads "0:41500,1:38000".
type Cursor map[int32]int64

// ParseCursor parses what String returns.
func ParseCursor(text string) (Cursor, error) {
	c := Cursor{}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		first, second, _ := strings.Cut(pair, ":")
		partition, err := strconv.ParseUint(first, 10, 31)
		offset, other := strconv.ParseUint(second, 10, 63)
		if err != nil || other != nil {
			return nil, app.UsageErrorf("the link has the position %.100q, want PARTITION:OFFSET", pair)
		}
		c[int32(partition)] = int64(offset)
	}
	return c, nil
}

func (c Cursor) String() string {
	var pairs []string
	for _, p := range slices.Sorted(maps.Keys(c)) {
		pairs = append(pairs, fmt.Sprintf("%d:%d", p, c[p]))
	}
	return strings.Join(pairs, ",")
}

// Listing is one page of the records of some partitions.
type Listing struct {
	Search
	// Start is where to read forwards from. Without it, the listing runs backwards from the end.
	Start app.OffsetFlag
	// Turned reads from At against that direction. The rows keep their order.
	Turned bool
	// NoneFound says that the pages from Began to At had no row.
	NoneFound bool
	// At is where this page begins, and Began where the first page did; Fill adds to it. A page that follows
	// new records reads only those from After on.
	At, Began, After Cursor
	// Revisions is set for a page that follows. It has those of After, and Fill replaces them with those of Ends.
	Revisions map[int32]string

	// Fill sets the other fields.
	Rows   []Row
	Failed bool // a partition could not be read
	// Breaks says where this page does not continue the one before it.
	Breaks []string
	// Covered has the offsets that this page and those before it have read. Read is their number.
	Covered    []Covered
	Read, Left int64
	// Next is the At of the next page, if Left is above 0. Ends is the After of the records that arrive later.
	Next, Ends Cursor
	// Back is the At of the page on the other side of this one, which is read in the other direction. It is
	// empty if no offset lies there.
	Back Cursor

	budget int // in bytes; 0 means searchBytes
}

// Ascending reports whether the oldest record comes first.
func (l *Listing) Ascending() bool { return l.Start.IsSet() }

// Forward reports whether the next page has newer records.
func (l *Listing) Forward() bool { return l.Ascending() != l.Turned }

// Restart discards the positions of earlier pages, which belong to another log. Call it before Fill.
func (l *Listing) Restart(reason string) {
	l.At, l.Began, l.After, l.Breaks, l.Turned = Cursor{}, Cursor{}, Cursor{}, []string{reason}, false
	clear(l.Revisions)
}

// Covered is a range of offsets.
type Covered struct {
	Partition int32
	From, To  int64 // inclusive
}

// pageOf is what one partition contributes to a listing.
type pageOf struct {
	reading
	partition int32
	at, limit int64 // where the page begins, and where the reading ends
	behind    bool  // there may be rows on the other side of at
	failed    bool
}

// Fill reads each partition with its share of the budget, and merges their rows by time.
func (l *Listing) Fill(ctx context.Context, partitions []*Partition, explain func(error) string) {
	var pages []*pageOf
	l.Next, l.Ends = Cursor{}, Cursor{}
	end := time.Now().Add(searchTime)
	for i, p := range partitions {
		left := len(partitions) - i
		l.maxBytes, l.deadline = l.bytes+(cmp.Or(l.budget, searchBytes)-l.bytes)/left, time.Now().Add(time.Until(end)/time.Duration(left))
		revision := l.Revisions[p.Partition]
		page, err := l.readPartition(ctx, p)
		if err != nil {
			l.Failed = true
			p.Met(-1, err)
			if after, follows := l.After[p.Partition]; follows { // the next request asks for these records again
				l.Ends[p.Partition] = after
				if l.Revisions != nil {
					l.Revisions[p.Partition] = revision
				}
			}
			l.Rows = append(l.Rows, Row{Partition: p.Partition, Offset: -1, Damage: explain(err)})
		}
		if page != nil {
			page.failed = err != nil
			pages = append(pages, page)
		}
	}
	for len(l.Rows) < PageRows {
		page := l.nextPage(pages)
		if page == nil || l.mustWait(page.rows[0], pages) {
			break
		}
		l.Rows, page.rows = append(l.Rows, page.rows[0]), page.rows[1:]
	}
	if l.Turned {
		slices.Reverse(l.Rows)
	}
	l.Back = Cursor{}
	behind := slices.ContainsFunc(pages, func(page *pageOf) bool { return page.behind })
	for _, page := range pages {
		l.Next[page.partition] = l.advance(page)
		if behind {
			l.Back[page.partition] = page.at
		}
	}
}

// readPartition may return a page with an error.
func (l *Listing) readPartition(ctx context.Context, p *Partition) (page *pageOf, err error) {
	if p.Err != nil {
		return nil, p.Err
	}
	end := p.End
	if l.Committed {
		end = p.Stable
	}
	l.Ends[p.Partition] = end
	if err := l.noteBreak(p); err != nil {
		return nil, err
	}
	if l.Revisions != nil {
		l.Revisions[p.Partition] = p.Reader.Revision(end)
	}
	at, continues := l.At[p.Partition]
	switch {
	case continues:
	case l.Ascending():
		if at, err = l.start(ctx, p, end); err != nil {
			return nil, err
		}
	default:
		at = end
	}
	at = max(p.Start, min(at, end))
	if _, known := l.Began[p.Partition]; !known {
		l.Began[p.Partition] = at
	}
	reader := l.reader(ctx, p)
	defer reader.close()
	most, shown := PageRows, at
	if l.Turned { // the rows beyond the page show whether another page has any
		most += 2
	}
	if l.NoneFound {
		shown = l.Began[p.Partition]
	}
	page = &pageOf{partition: p.Partition, at: at, limit: end, behind: shown < end}
	if l.Forward() {
		page.behind = shown > p.Start
		page.reading, err = reader.forward(at, end, most)
	} else {
		page.limit = max(p.Start, min(l.After[p.Partition], at))
		page.reading, err = reader.backward(page.limit, at, most)
	}
	return page, err
}

// start returns the offset of l.Start. For a time, that is the first record of the range that begins there. The
// partition reports any damage before it.
func (l *Listing) start(ctx context.Context, p *Partition, end int64) (int64, error) {
	offsets, times, err := app.Range{From: l.Start}.Split()
	if err != nil || !times.IsSet() {
		at, _, failed := offsets.From.Resolve(p.Reader)
		return at, cmp.Or(err, failed)
	}
	r := (&Search{Markers: l.Markers}).reader(ctx, p)
	defer r.close()
	r.times, r.noPreviews = times, true
	at := end
	_, err = r.scan(p.Start, end, func() bool { return false }, func(found Row) bool {
		if found.Damage == "" {
			at = found.Offset
		}
		return found.Damage != ""
	})
	return at, err
}

// noteBreak notes if a partition has lost the place at which it is followed, and goes back to replaced records.
func (l *Listing) noteBreak(p *Partition) error {
	after, follows := l.After[p.Partition]
	if !follows {
		return nil
	}
	check, err := p.Reader.CheckPosition(after, l.Revisions[p.Partition])
	if check.Advice == seglog.ReadAgain && after > p.End { // nothing shows where the cut was, and the rows stay on the page
		check.Unread = p.End
	}
	if text := breakIn(p, after, check); text != "" {
		l.Breaks, l.After[p.Partition] = append(l.Breaks, text), check.Unread
	}
	return err
}

// breakIn says what a reader at a position has missed, or returns "". An erasure hides nothing that should be shown.
func breakIn(p *Partition, position int64, check seglog.PositionCheck) string {
	switch {
	case errors.Is(check.Cause, seglog.ErrRecreated):
		return fmt.Sprintf("Partition %d was deleted and created again.", p.Partition)
	case errors.As(check.Cause, new(*seglog.TruncationError)):
		return fmt.Sprintf("Partition %d was truncated. Its offsets continue at %d, and not at %d.", p.Partition, check.Unread, position)
	case errors.Is(check.Cause, seglog.ErrOffsetOutOfRange):
		return fmt.Sprintf("Offsets %d to %d of partition %d were deleted before they could be shown.", position, check.Unread-1, p.Partition)
	case errors.Is(check.Cause, seglog.ErrTombstoneExpired):
		return fmt.Sprintf("A tombstone of partition %d has expired before it could be shown, so keys below offset %d may have been deleted.", p.Partition, position)
	case errors.Is(check.Cause, seglog.ErrTruncated):
		return fmt.Sprintf("Partition %d was truncated after a compaction, so it may have lost keys below offset %d.", p.Partition, position)
	}
	return ""
}

// nextPage returns the page whose first row comes next, or nil. Damage has no time, and comes at once.
func (l *Listing) nextPage(pages []*pageOf) (best *pageOf) {
	for _, page := range pages {
		switch {
		case len(page.rows) == 0:
		case page.rows[0].Damage != "":
			return page
		case best == nil, l.Forward() && page.rows[0].Timestamp < best.rows[0].Timestamp, !l.Forward() && page.rows[0].Timestamp > best.rows[0].Timestamp:
			best = page
		}
	}
	return best
}

// mustWait reports whether a partition that is not read to its end may still have a row that comes before this one.
// A page that follows has no next page, and so shows all that it has.
func (l *Listing) mustWait(row Row, pages []*pageOf) bool {
	return row.Damage == "" && len(l.After) == 0 && slices.ContainsFunc(pages, func(page *pageOf) bool {
		if len(page.rows) > 0 || page.failed || page.next == page.limit {
			return false
		}
		return !page.timed || l.Forward() && page.time < row.Timestamp || !l.Forward() && page.time > row.Timestamp
	})
}

// advance returns where the next page continues in a partition, and adds to the progress.
func (l *Listing) advance(page *pageOf) (next int64) {
	next = page.next
	if len(page.rows) > 0 { // the first row that did not fit
		if next = page.rows[0].Offset; !l.Forward() {
			next++
		}
	}
	from, to, left := next, l.Began[page.partition], next-page.limit
	if l.Forward() {
		from, to, left = to, from, -left
	}
	if from < to {
		l.Covered = append(l.Covered, Covered{page.partition, from, to - 1})
		l.Read += to - from
	}
	l.Left += max(0, left)
	return next
}
