package checker

import (
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"
)

// checkViews compares a table and a range by time with a scan. The table resumes from the snapshot of an earlier start,
// and the range uses the times that earlier starts have recorded.
func (m *machine) checkViews(p partition, log *seglog.Log) {
	if m.storeAway.Load() {
		return
	}
	stable, err := log.LastStableOffset()
	m.must(err)
	from := max(log.Offsets().Start, stable-300)
	if p.topic == compacted {
		from = log.Offsets().Start
	}
	if from >= stable {
		return
	}
	var all []seglog.Record
	for r, err := range log.Records(m.t.Context(), from, &seglog.IterOptions{To: stable}) {
		m.must(err)
		all = append(all, r.Clone())
	}
	if len(all) > 0 {
		m.checkRange(p, log, all)
	}
	if p.topic == compacted {
		m.checkTable(p, log, all, stable)
	}
}

func (m *machine) checkRange(p partition, log *seglog.Log, all []seglog.Record) {
	a, b := all[len(all)/3].Timestamp, all[len(all)*2/3].Timestamp
	since, until := min(a, b), max(a, b)+1
	var want, got []int64
	for _, r := range all {
		if since <= r.Timestamp && r.Timestamp < until {
			want = append(want, r.Offset)
		}
	}
	opts := &seglog.IterOptions{Since: time.UnixMilli(since), Until: time.UnixMilli(until), To: all[len(all)-1].Offset + 1}
	for r, err := range log.Records(m.t.Context(), all[0].Offset, opts) {
		m.must(err)
		got = append(got, r.Offset)
	}
	if !slices.Equal(want, got) {
		m.found.add(wrongBehavior, "a range by time in %v has the offsets %v, want %v", p, got, want)
	}
}

func (m *machine) checkTable(p partition, log *seglog.Log, all []seglog.Record, stable int64) {
	want, got := map[string]int64{}, map[string]int64{}
	for _, r := range all {
		if want[string(r.Key)] = r.Offset; r.Value == nil {
			delete(want, string(r.Key))
		}
	}
	codec := table.Codec[[]byte]{Decode: func(data []byte) ([]byte, error) { return data, nil }}
	view, err := table.Open(m.t.Context(), log, codec, &table.Options{Snapshot: "table of " + p.String(), FS: m.disk})
	m.must(err)
	entries, err := view.List("")
	m.must(err)
	m.must(view.Close())
	for _, e := range entries {
		got[e.Key] = e.Offset
	}
	if now, _ := log.LastStableOffset(); now == stable && !maps.Equal(want, got) {
		m.found.add(wrongBehavior, "the table of %v has the offsets %v, want %v", p, got, want)
	}
}
