package console

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
)

// maxMerged is the number of partitions that one list can show together. Its URL has an offset for each.
const maxMerged = 200

// maxRevisions is the number of partitions whose revisions fit into a URL that proxies accept. With more, a page that
// follows checks only their bounds.
const maxRevisions = 50

// parseRevisions parses what revisionsText returns.
func parseRevisions(text string) map[int32]string {
	revisions := map[int32]string{}
	for pair := range strings.SplitSeq(text, ".") {
		number, revision, _ := strings.Cut(pair, " ")
		if n, err := strconv.ParseInt(number, 10, 32); err == nil {
			revisions[int32(n)] = revision
		}
	}
	return revisions
}

func revisionsText(revisions map[int32]string) string {
	var pairs []string
	for _, n := range slices.Sorted(maps.Keys(revisions)) {
		if revisions[n] != "" {
			pairs = append(pairs, strconv.Itoa(int(n))+" "+revisions[n])
		}
	}
	return strings.Join(pairs, ".")
}

func (r *request) parseListing(t *browse.Topic) (l *browse.Listing, err error) {
	q := r.query
	l = &browse.Listing{Search: browse.Search{Committed: q.Has("committed"), Markers: q.Has("markers"), Decode: r.schemasFor(t.Partitions[0].Target).Decoder(t.Name)}}
	if in := q.Get("in"); in == "key" || in == "value" || in == "header" {
		l.In = in
	}
	l.Turned = q.Has("turned") && q.Has("at")
	if text := q.Get("search"); q.Get("in") == "exact-key" {
		l.Key = text
		if text != "" && q.Has("regexp") {
			return l, app.UsageErrorf("an exact key is no regular expression; search in Keys for that")
		}
	} else if text != "" {
		if !q.Has("regexp") {
			text = regexp.QuoteMeta(text)
		}
		l.Pattern, err = regexp.Compile(text)
		if err != nil {
			return l, app.UsageErrorf("%v", err)
		}
	}
	l.NoneFound = l.Selects() && !q.Has("found")
	if text := strings.TrimSpace(q.Get("go")); text != "" && !q.Has("follow") {
		l.Start, err = app.ParseOffset(text, r.run.Now())
		if err != nil {
			return l, app.UsageErrorf("cannot go to %.100q: %v", text, err)
		}
	}
	for name, c := range map[string]*browse.Cursor{"at": &l.At, "began": &l.Began, "after": &l.After} {
		if *c, err = browse.ParseCursor(q.Get(name)); err != nil {
			return l, err
		}
	}
	return l, nil
}

func (r *request) recordsPage() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	exports := r.query.Has("export")
	if err := r.require(read, onTopic, t.Name); err != nil && exports {
		return nil, err
	} else if err != nil {
		return redirect(t.URL() + "/partitions"), nil
	}
	partitions := t.Partitions
	if text := r.query.Get("partition"); text != "" {
		p, err := partitionIn(t, text)
		if err != nil {
			return nil, err
		}
		partitions = []*browse.Partition{p}
	} else if len(partitions) > maxMerged && !exports {
		return redirect(r.link("partition", strconv.Itoa(int(partitions[0].Partition)))), nil
	}
	l, err := r.parseListing(t)
	if err != nil {
		return r.refusedForm(err, "records", t.Name, data{"Topic": t, "Tab": "records", "Figures": r.figures(t.Partitions...), "List": l})
	}
	if exports {
		return r.export(t, partitions, l)
	}
	for _, p := range partitions {
		r.open(p)
	}
	if r.query.Has("follow") && len(partitions) <= maxRevisions {
		l.Revisions = parseRevisions(r.query.Get("revisions"))
	}
	incarnation := t.Incarnation(r.run)
	if of := r.query.Get("of"); of != "" && incarnation != "" && of != incarnation {
		l.Restart("The topic was deleted and created again. Its offsets start from 0.")
	}
	l.Fill(r.ctx, partitions, r.explain)
	link := func(pairs ...string) string { // without the position of this page
		return r.link(append([]string{"at", "", "began", "", "of", "", "turned", "", "found", "", "follow", "", "revisions", ""}, pairs...)...)
	}
	flag := map[bool]string{true: "on"}
	d := data{"List": l, "Newest": link("go", ""), "Following": link("go", "", "follow", "on")}
	d["Follow"] = link("after", l.Ends.String(), "revisions", revisionsText(l.Revisions), "of", incarnation, "follow", "on")
	if l.Left > 0 {
		found := r.query.Has("found") || l.Selects() && slices.ContainsFunc(l.Rows, func(row browse.Row) bool { return row.Damage == "" })
		d["Next"] = link("at", l.Next.String(), "began", l.Began.String(), "of", incarnation, "turned", flag[l.Turned], "found", flag[found])
	}
	if len(l.Back) > 0 && !r.query.Has("follow") {
		d["Back"] = link("at", l.Back.String(), "of", incarnation, "turned", flag[!l.Turned], "found", flag[l.Selects()])
	}
	// The script asks for more rows. It needs the counts only while it follows. Those of a broker are not cached, so
	// they are left out until a record arrives.
	follows := r.query.Has("follow") && (partitions[0].Broker == nil || !maps.Equal(l.Ends, l.After))
	if r.http.Header.Get("X-Rows-Only") != "" && !follows {
		d["NoFigures"] = true
		d["Topic"], d["Tab"], d["Figures"] = t, "records", browse.Figures{}
		return r.page("records", t.Name, d)
	}
	r.counting.Began = time.Now()
	return r.topicPage(t, "records", d)
}
