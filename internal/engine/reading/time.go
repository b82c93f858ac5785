package reading

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// maxTimestamp is seglog.MaxTimestamp.
const maxTimestamp = -3

// searchTime finds the record that lookUpTime has not found, or the reason why there is none.
func (l *Reader) searchTime(ctx context.Context, r timeSearch, timestamp int64) (at segment.TimestampOffset, found bool, err error) {
	r.Records.SetOptions(l.decodeOptions(false))
	defer r.Records.Release()
	err = l.Retrying(func() (err error) {
		at, found, err = l.publishedAt(ctx, r, timestamp)
		return err
	})
	if err != nil {
		return segment.TimestampOffset{}, false, fmt.Errorf("offset for time %d: %w", timestamp, l.Log.Damaged(err))
	}
	return at, found, nil
}

// publishedAt looks up a timestamp and ensures that the resulting offset is below the log end. An
// offset at or past the end was either just written and is about to be published, or was just
// truncated. So publishedAt waits for that append or truncation.
func (l *Reader) publishedAt(ctx context.Context, r timeSearch, timestamp int64) (at segment.TimestampOffset, found bool, err error) {
	for {
		v := l.View.Load()
		at, found, err = l.searchTiers(ctx, r, v, timestamp)
		if err != nil || !found || at.Offset < l.End.Load() {
			return at, found, err
		}
		if at.Offset < l.Log.SettledEnd() {
			return at, true, nil
		}
		if l.generation() == v.Generation {
			return segment.TimestampOffset{}, false, nil // the files contain offsets beyond the log end
		}
	}
}

func (l *Reader) searchTiers(ctx context.Context, r timeSearch, v *View, timestamp int64) (at segment.TimestampOffset, found bool, err error) {
	if timestamp != maxTimestamp {
		if v.Offloads() {
			at, found, err = l.firstOffloaded(ctx, r, v, timestamp)
		}
		if found || err != nil {
			return at, found, err
		}
		return r.first(v.Set, v.LocalStart(), timestamp)
	}
	if at, found, err = r.newest(v.Set, v.LocalStart()); err != nil || !v.Offloads() {
		return at, found, err
	}
	if older, ok, err := l.newestOffloaded(ctx, r, v, at.Timestamp); ok || err != nil {
		return older, ok, err
	}
	return at, found, nil
}

// firstOffloaded is timeSearch.first for the offloaded segments.
func (l *Reader) firstOffloaded(ctx context.Context, r timeSearch, v *View, timestamp int64) (at segment.TimestampOffset, found bool, err error) {
	for s := range v.Offloaded(v.Start) {
		if at, found, err = l.firstInRemote(ctx, r, v, s, timestamp); found || err != nil {
			break
		}
	}
	return at, found, err
}

func (l *Reader) firstInRemote(ctx context.Context, r timeSearch, v *View, s *tier.Segment, timestamp int64) (segment.TimestampOffset, bool, error) {
	if s.MaxTimestamp < timestamp {
		return segment.TimestampOffset{}, false, nil
	}
	f := l.remoteFile(v, s, &r.Scan, tier.Access{Ctx: ctx})
	if t := r.Scan.Trace; t != nil {
		t.Segment(f.Name(), s.BaseOffset, s.MaxTimestamp)
	}
	return r.firstFrom(f.SeekTime(&r.Scan, timestamp, v.Start), timestamp, v.Start)
}

// newestOffloaded is timeSearch.newest for the offloaded segments. It finds only a record whose timestamp
// is at least `least`.
func (l *Reader) newestOffloaded(ctx context.Context, r timeSearch, v *View, least int64) (newest segment.TimestampOffset, found bool, _ error) {
	candidates := slices.DeleteFunc(slices.Collect(v.Offloaded(v.Start)), func(s *tier.Segment) bool { return s.MaxTimestamp < least })
	slices.SortStableFunc(candidates, func(a, b *tier.Segment) int { return cmp.Compare(b.MaxTimestamp, a.MaxTimestamp) })
	for _, s := range candidates {
		if found && (s.MaxTimestamp < newest.Timestamp || s.MaxTimestamp == newest.Timestamp && s.BaseOffset > newest.Offset) {
			break
		}
		at, ok, err := l.firstInRemote(ctx, r, v, s, s.MaxTimestamp)
		if err == nil && !ok { // that timestamp is below the log start, or is that of a marker
			f := l.remoteFile(v, s, &r.Scan, tier.Access{Ctx: ctx, Scan: tier.ScanBytes, Until: s.Next})
			var largest int64
			if largest, err = r.largestInRest(f.SeekOffset(&r.Scan, v.Start), v.Start); err == nil && largest >= least {
				at, ok, err = l.firstInRemote(ctx, r, v, s, largest)
			}
		}
		if err != nil {
			return newest, false, err
		}
		if ok && (!found || at.Timestamp > newest.Timestamp || at.Timestamp == newest.Timestamp && at.Offset < newest.Offset) {
			newest, found = at, true
		}
	}
	return newest, found, nil
}
