package console

import (
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
)

func (r *request) record(p *browse.Partition, text string) (*browse.Stored, error) {
	offset, err := website.Number("the offset", text, 0, math.MaxInt64-1)
	if err != nil {
		return nil, err
	}
	s, err := p.Record(r.ctx, offset)
	if app.IsDamage(err) && p.Log != nil {
		damage := browse.DamagedSegment(r.run, p, -1, "")
		advice := damage.Fix
		if damage.Fetch != "" {
			advice = damage.Fetch + " if there is a backup, or else " + damage.Fix
		}
		err = app.Hint(err, advice)
	}
	return s, err
}

func (r *request) recordOfURL() (*browse.Stored, error) {
	p, err := r.partition(read)
	if err != nil {
		return nil, err
	}
	return r.record(p, r.http.PathValue("offset"))
}

// maxHeaders is how many headers the page of a record shows.
const maxHeaders = 200

func (r *request) recordPage() (*response, error) {
	s, err := r.recordOfURL()
	if err != nil {
		return nil, err
	}
	key, value := s.Decoded(r.schemasFor(s.P.Target).Decoder(s.P.Topic))
	var headers []browse.Header
	for _, h := range s.Headers[:min(len(s.Headers), maxHeaders)] {
		headers = append(headers, browse.Header{Name: browse.Preview([]byte(h.Key), nil), Value: browse.Preview(h.Value, nil)})
	}
	return r.page("record", fmt.Sprintf("%s, offset %d", s.P.Name(), s.Offset), data{
		"Record": s, "Key": key, "Value": value, "Headers": headers,
		"Download": fmt.Sprintf("/download/%s/%d/%d", s.P.Topic, s.P.Partition, s.Offset),
	})
}

// download sends the bytes of a key, a value or a header, as an attachment that no browser interprets.
func (r *request) download() (*response, error) {
	s, err := r.recordOfURL()
	if err != nil {
		return nil, err
	}
	part := r.query.Get("part")
	var body []byte
	switch n, err := strconv.Atoi(part); {
	case part == "key":
		body = s.Key
	case part == "value":
		body = s.Value
	case err == nil && n >= 0 && n < len(s.Headers):
		body, part = s.Headers[n].Value, fmt.Sprint("header-", n)
	default:
		return nil, app.UsageErrorf("part is %.40q, want key, value or the number of a header", part)
	}
	if body == nil {
		return nil, app.NotFoundf("that part of the record is null, so it has no bytes")
	}
	return &response{status: http.StatusOK, body: body, header: http.Header{
		"Content-Type":        {"application/octet-stream"},
		"Content-Length":      {strconv.Itoa(len(body))},
		"Content-Disposition": {fmt.Sprintf(`attachment; filename="%s-%d.%s"`, s.P.Name(), s.Offset, part)},
	}}, nil
}
