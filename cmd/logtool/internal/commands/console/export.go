package console

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
)

// export answers with the next step of an export. Each step is worked on like a request of its own, so a slow
// browser keeps no log open, and a right that is taken away ends the export.
func (r *request) export(t *browse.Topic, partitions []*browse.Partition, l *browse.Listing) (_ *response, err error) {
	e := r.exporting
	if e == nil {
		e = &browse.Export{Range: app.Range{From: l.Start}}
		if text := strings.TrimSpace(r.query.Get("until")); text != "" {
			e.To, err = app.ParseOffset(text, r.run.Now())
			if err != nil {
				return nil, app.UsageErrorf("cannot export up to %.100q: %v", text, err)
			}
		}
	}
	lines, err := e.Step(r.ctx, &l.Search, partitions, r.open)
	if err == nil && r.exporting == nil && e.Done() && len(lines) == 0 && l.Start.IsSet() {
		return nil, app.NotFoundf("there is nothing to export: the range from %.100q has no record that is selected", r.query.Get("go"))
	}
	return &response{status: http.StatusOK, body: lines, export: e, header: http.Header{
		"Content-Type": {"application/jsonl"}, "Content-Disposition": {fmt.Sprintf(`attachment; filename="%s.jsonl"`, t.Name)},
	}}, err
}

// finishExport sends the steps after the first. A failure breaks the connection, so that the browser does not
// take the file for complete.
func (c *Console) finishExport(w http.ResponseWriter, in *http.Request, h handler, e *browse.Export) {
	for out := http.NewResponseController(w); e != nil && !e.Done() && out.Flush() == nil; {
		resp := (&request{Console: c, ctx: in.Context(), http: in, query: in.URL.Query(), exporting: e}).answer(h)
		if resp.export == nil {
			resp.body = browse.AppendError(nil, "the export has ended early: "+resp.refusal)
		}
		_ = out.SetWriteDeadline(time.Now().Add(website.TransferTimeout))
		_, _ = w.Write(resp.body) // Flush fails too
		if resp.export == nil {
			_ = out.Flush()
			panic(http.ErrAbortHandler) // net/http's way to close the connection
		}
	}
}
