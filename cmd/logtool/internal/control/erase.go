package control

import (
	"context"
	"fmt"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
)

const maxRangesLogged = 100

// Erased is the result of an erasure, with what only the server knows.
type Erased struct {
	seglog.EraseResult
	// Forwarded is the URL of the cluster to which the server forwards the topic, or "".
	Forwarded string
}

// OffsetsText returns the erased offsets as "4, 17-18", with at most maxRanges ranges.
func (e Erased) OffsetsText(maxRanges int) string {
	var ranges []string
	for _, r := range e.Offsets[:min(len(e.Offsets), maxRanges)] {
		if r.Next == r.First+1 {
			ranges = append(ranges, fmt.Sprint(r.First))
		} else {
			ranges = append(ranges, fmt.Sprintf("%d-%d", r.First, r.Next-1))
		}
	}
	if len(e.Offsets) > maxRanges {
		return strings.Join(ranges, ", ") + " and more"
	}
	return strings.Join(ranges, ", ")
}

// Erase erases records of a log, and reports the progress of the search and the rewrite as one.
func Erase(ctx context.Context, log *seglog.Log, opts seglog.EraseOptions, progress func(done, total int64)) (Erased, error) {
	searched := int64(0)
	opts.Progress = func(p seglog.EraseProgress) {
		if p.Rewriting {
			progress(searched+p.Done, searched+p.Total)
			return
		}
		searched = p.Total
		if !opts.DryRun { // at most that much is rewritten
			p.Total *= 2
		}
		progress(p.Done, p.Total)
	}
	res, err := log.Erase(ctx, &opts)
	return Erased{EraseResult: res}, err
}

// Erase calls the function Erase in the server.
func (c *Client) Erase(ctx context.Context, p layout.Dir, opts seglog.EraseOptions, progress func(done, total int64)) (Erased, error) {
	res, err := c.call(ctx, request{Topic: p.Topic, Partition: p.Partition, Erase: &opts}, progress, nil)
	return res.Erase, err
}

func (c *call) erase(ctx context.Context, r *request) (Erased, error) {
	log, err := c.dir.Partition(r.Topic, r.Partition)
	if err != nil {
		return Erased{}, err
	}
	for i, key := range r.Erase.Keys {
		if key == nil { // gob decodes the empty key as nil
			r.Erase.Keys[i] = []byte{}
		}
	}
	res, err := Erase(ctx, log, *r.Erase, c.setProgress)
	if !r.Erase.DryRun && len(res.Segments)+len(res.Files) > 0 { // a server logs only the warnings of its Dir
		c.opts.Logger.Info("erased records for logtool", "topic", r.Topic, "partition", r.Partition, "records", res.Records,
			"offsets", res.OffsetsText(maxRangesLogged), "below_start", res.Deleted, "segments", len(res.Segments), "files", len(res.Files), "complete", err == nil)
	}
	if c.opts.ForwardedTo != nil {
		res.Forwarded = c.opts.ForwardedTo(r.Topic)
	}
	return res, err
}
