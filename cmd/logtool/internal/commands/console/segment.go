package console

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/timeindex"
)

// indexPage is a page of the entries of an index.
type indexPage[E any] struct {
	Entries []numbered[E]
	Pager   website.Pager
	Err     error
}

type numbered[E any] struct {
	N     int
	Entry E
}

type indexOf[E any] interface {
	Len() int
	At(int) E
	Close() error
}

func pageOfIndex[E any](r *request, parameter string, x indexOf[E], err error) (page indexPage[E]) {
	if err != nil {
		return indexPage[E]{Err: err}
	}
	defer x.Close()
	from, to, pager := website.Paged(r.http, parameter, x.Len(), pageRows/2)
	for n := from; n < to; n++ {
		page.Entries = append(page.Entries, numbered[E]{n, x.At(n)})
	}
	page.Pager = pager
	return page
}

func (r *request) segmentPage() (*response, error) {
	p, err := r.partition(read)
	if err != nil {
		return nil, err
	}
	base, err := website.Number("the base offset", r.http.PathValue("base"), 0, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	s := r.draw(p, nil)
	if s.Err != nil {
		return nil, s.Err
	}
	i := slices.IndexFunc(s.Segments, func(s browse.Segment) bool { return s.BaseOffset == base })
	if i < 0 {
		return nil, app.NotFoundf("%s has no segment %d; retention or compaction may have removed it", p.Name(), base)
	}
	seg := s.Segments[i]
	from, err := website.Number("from", r.query.Get("from"), base, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	fsys := r.run.FS
	if seg.Offloaded {
		flat, err := r.run.Flat(p.Path)
		if err != nil {
			return nil, err
		} else if flat != nil {
			defer flat.Close()
			fsys = flat
		}
	}
	d := data{"Strip": s.Choose(base), "Segment": seg, "File": layout.LogName(base)}
	locator := ondisk.NewLocator(fsys, p.Path)
	defer locator.Close()
	batches, next := p.Batches(r.ctx, &locator, max(from, base, p.Start), min(seg.NextOffset, p.End))
	if d["Batches"] = batches; next >= 0 {
		d["Next"] = r.link("from", strconv.FormatInt(next, 10))
	}
	if r.view == nil || seg.Object != "" && seg.IndexEntries+seg.TimeIndexEntries > 0 { // a store has only the indexes of tiered segments
		offsets, err := index.OpenReadOnly(filepath.Join(p.Path, layout.OffsetIndexName(base)), base, index.Options{FS: fsys})
		d["Index"] = pageOfIndex[index.Entry](r, "index", offsets, err)
		times, err := timeindex.OpenReadOnly(filepath.Join(p.Path, layout.TimeIndexName(base)), base, timeindex.Options{FS: fsys})
		d["Times"] = pageOfIndex[timeindex.Entry](r, "times", times, err)
	}
	return r.page("segment", fmt.Sprintf("%s, segment %d", p.Name(), base), d)
}
