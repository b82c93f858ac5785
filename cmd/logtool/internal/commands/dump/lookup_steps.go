package dump

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
)

// stepPrinter prints the steps of a look-up.
type stepPrinter struct {
	app      *app.App
	segments int64      // in the log
	segment  trace.Step // the latest Segment step
	inStore  bool       // a segment that is not tiered has no indexes there
	lone     bool       // the log is a single file
	current  trace.Step // the step that is being described
	lines    []stepLine
	result   lookupResult

	remote          bool // the search enters a remote segment
	requests, bytes int64
}

// stepLine is one step, as text and as JSON.
type stepLine struct {
	Step
	fields func(o *app.Object)
}

func (p *stepPrinter) add(name string, fields func(o *app.Object), format string, args ...any) {
	p.lines = append(p.lines, stepLine{Step{p.current, name, fmt.Sprintf(format, args...)}, fields})
}

func (p *stepPrinter) describeAll(steps []trace.Step) {
	p.remote = slices.ContainsFunc(steps, func(s trace.Step) bool { return s.Kind == trace.Segment && isObject(s.File) })
	for _, s := range steps {
		p.current = s
		p.describe(s)
	}
	p.result = resultOf(steps)
}

func (p *stepPrinter) print(found bool) error {
	out := p.app.Out
	if !out.JSON() {
		for _, line := range p.lines {
			if err := out.Linef("%-9s%s", line.Name, line.Text); err != nil {
				return err
			}
		}
		if p.requests > 0 {
			out.Linef("%-9s%s, %s", "total", app.Plural(p.requests, "request", "requests"), app.Plural(p.bytes, "byte", "bytes"))
		}
		return p.result.print(out)
	}
	obj := out.Object("lookup")
	if p.requests > 0 {
		obj.Int("requests", p.requests).Int("request_bytes", p.bytes)
	}
	obj.Array("steps", func() {
		for _, line := range p.lines {
			obj.Element(func() { line.fields(obj.String("step", line.Name)) })
		}
	})
	p.result.add(obj.Bool("found", found))
	return out.Emit(obj)
}

func (p *stepPrinter) describe(s trace.Step) {
	cache := func(result, text string) {
		p.add("cache", func(o *app.Object) { o.String("result", result) }, "%s", text)
	}
	switch s.Kind {
	case trace.Segment:
		p.enter(s)
	case trace.CacheHit:
		cache("hit", "hit in the position cache")
	case trace.CacheMiss:
		cache("miss", "miss in the position cache: searching the files")
	case trace.CacheUnusable:
		if p.segment.File != "" || !p.remote { // the position cache has no remote segments
			cache("unusable", "the position cache cannot answer: searching the files")
		}
	case trace.TimeIndex:
		p.timeIndex(s)
	case trace.OffsetIndex:
		p.offsetIndex(s)
	case trace.BadOffsetEntry:
		p.warnOfIndex(layout.OffsetIndexName(p.segment.Base), fmt.Sprintf(": entry %d does not lead to a batch of that offset", s.Entry))
	case trace.BadTimeEntry:
		p.warnOfIndex(layout.TimeIndexName(p.segment.Base), fmt.Sprintf(": entry %d does not lead to a batch of that time", s.Entry))
	case trace.Scan:
		p.scan(s)
	case trace.Run:
		p.add("skip", func(o *app.Object) { o.Time("time", s.Timestamp).Int("entry_offset", s.Offset).Int("bytes", s.Bytes) },
			"a run of batches with the same time ends before offset %d; checked %s bytes of it", s.Offset, app.Commas(s.Bytes))
	case trace.Request:
		p.requests, p.bytes = p.requests+1, p.bytes+s.Count
		p.add("request", func(o *app.Object) { o.Text("object", s.File).Int("position", s.Position).Int("bytes", s.Count) },
			"%s at position %d of %s", app.Plural(s.Count, "byte", "bytes"), s.Position, app.Visible(strings.TrimPrefix(s.File, path.Dir(p.segment.File)+"/")))
	case trace.Found:
		p.found(s)
	}
}

// isObject reports whether the name of a segment is a key in a remote store.
func isObject(name string) bool { return strings.Contains(name, "/") }

func (p *stepPrinter) warnOfIndex(name, problem string) {
	if p.lone || p.inStore && !isObject(p.segment.File) {
		return
	}
	p.app.Warnf("%s%s: reading %s from its start", name, problem, p.segment.File)
}

func (p *stepPrinter) enter(s trace.Step) {
	first, of := p.segment.File == "", app.Plural(p.segments, "segment", "segments")
	s.File = app.Visible(s.File) // the key of an object
	p.segment = s
	fields := func(o *app.Object) *app.Object { return o.String("file", s.File).Int("base_offset", s.Base) }
	switch {
	case s.Timestamp != record.NoTimestamp:
		p.add("segment", func(o *app.Object) { fields(o).Int("segments", p.segments).Time("largest_time", s.Timestamp) },
			"%s: the first of %s whose largest timestamp is late enough, %s", s.File, of, app.TimeText(s.Timestamp))
	case first:
		p.add("segment", func(o *app.Object) { fields(o).Int("segments", p.segments).Int("relative_offset", s.Target-s.Base) },
			"%s: among %s, the last one that begins at or below %d (skip list)", s.File, of, s.Target)
	default:
		p.add("segment", func(o *app.Object) { fields(o) }, "%s, the next one", s.File)
	}
}

func (p *stepPrinter) timeIndex(s trace.Step) {
	name, entries := layout.TimeIndexName(p.segment.Base), int64(s.Entries)
	switch {
	case s.Entries == trace.None:
		p.warnOfIndex(name, " is missing or damaged")
		p.add("times", func(o *app.Object) { o.String("file", name).Null("entry") }, "no usable time index: from offset %d", s.Offset)
	case s.Entry == trace.None:
		p.add("times", func(o *app.Object) { o.String("file", name).Int("entries", entries).Null("entry") },
			"none of %s is earlier: from offset %d", app.Plural(entries, "entry", "entries"), s.Offset)
	default:
		format := "entry %d of %d: no record up to offset %d is later than %s"
		if isObject(p.segment.File) {
			format = "entry %d of %d is the first that is late enough: offset %d has the time %s"
		}
		p.add("times", func(o *app.Object) {
			o.String("file", name).Int("entries", entries).Int("entry", int64(s.Entry)).Time("time", s.Timestamp).Int("entry_offset", s.Offset)
		}, format, s.Entry, entries, s.Offset, app.TimeText(s.Timestamp))
	}
}

func (p *stepPrinter) offsetIndex(s trace.Step) {
	name, entries, relative := layout.OffsetIndexName(p.segment.Base), int64(s.Entries), max(0, s.Target-p.segment.Base)
	switch {
	case s.Entries == trace.None:
		p.warnOfIndex(name, " is missing or damaged")
		p.add("index", func(o *app.Object) { o.String("file", name).Null("entry").Int("position", 0) }, "no usable index: from position 0")
	case s.Entries == 0:
		p.add("index", func(o *app.Object) { o.String("file", name).Int("entries", 0).Null("entry").Int("position", 0) }, "no entries: from position 0")
	case s.Entry == trace.None:
		p.add("index", func(o *app.Object) {
			o.String("file", name).Int("entries", entries).Int("relative_offset", relative).Null("entry").Int("position", 0)
		}, "relative offset %d: no earlier entry among %d: from position 0", relative, entries)
	default:
		p.add("index", func(o *app.Object) {
			o.String("file", name).Int("entries", entries).Int("relative_offset", relative).
				Int("entry", int64(s.Entry)).Int("entry_offset", s.Offset).Int("position", s.Position)
		}, "relative offset %d: entry %d of %d: offset %d at position %d", relative, s.Entry, entries, s.Offset, s.Position)
	}
}

// maxListedBatches is how many batches of a scan the JSON lists. A good index keeps scans far shorter.
const maxListedBatches = 1000

func (p *stepPrinter) scan(s trace.Step) {
	var spans []string
	for i, b := range s.Batches {
		if i < 2 || i == len(s.Batches)-1 {
			spans = append(spans, fmt.Sprintf("[%d, %d)", b.BaseOffset, b.LastOffset+1))
		} else if i == 2 {
			spans = append(spans, "...")
		}
	}
	text, file := "no batches from there", p.segment.File
	if s.Count > 0 {
		text = fmt.Sprintf("%s from there: %s", app.Plural(s.Count, "batch", "batches"), strings.Join(spans, ", "))
	}
	p.add("scan", func(o *app.Object) {
		o.String("file", file).Int("position", s.Position).Int("batches", s.Count)
		o.Array("offsets", func() {
			for _, b := range s.Batches[:min(len(s.Batches), maxListedBatches)] {
				o.Element(func() { o.Int("base_offset", b.BaseOffset).Int("last_offset", b.LastOffset) })
			}
		})
	}, "%s", text)
}

func (p *stepPrinter) found(s trace.Step) {
	var what string
	switch {
	case s.Control != nil:
		what = fmt.Sprintf("a control record, %v: ", *s.Control)
	case p.segment.Timestamp == record.NoTimestamp && s.Offset != p.segment.Target:
		what = "the next one: "
	}
	p.add("found", func(o *app.Object) { o.Int("offset", s.Offset).Int("position", s.Position).Time("time", s.Timestamp) },
		"%soffset %d in the batch at position %d, time %s", what, s.Offset, s.Position, app.TimeText(s.Timestamp))
}
