package control

import (
	"context"
	"fmt"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
)

const maxRangesLogged = 100

// Erasure is like seglog.DirEraseResult.
type Erasure struct {
	Logs       []Erased
	KeyRecords []int64
}

// Erased is the outcome of an erasure in one log, with what only the server knows.
type Erased struct {
	seglog.EraseResult
	Err error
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

// EraseProgress reports the progress of one log's search and rewrite as one.
func EraseProgress(dryRun bool, progress func(done, total int64)) func(seglog.EraseProgress) {
	searched := int64(0)
	return func(p seglog.EraseProgress) {
		if p.Rewriting {
			progress(searched+p.Done, searched+p.Total)
			return
		}
		searched = p.Total
		if !dryRun { // at most that much is rewritten
			p.Total *= 2
		}
		progress(p.Done, p.Total)
	}
}

// Erase calls Dir.Erase, and reports the progress in the bytes of all partitions. The error is not that of a partition.
func Erase(ctx context.Context, d *seglog.Dir, partitions []seglog.PartitionInfo, opts seglog.EraseOptions, progress func(done, total int64)) (Erasure, error) {
	before := make([]int64, len(partitions)+1)
	for i, p := range partitions {
		before[i+1] = before[i]
		if log, err := d.Hooks().Partition(p.Topic, p.Partition); err == nil && ctx.Err() == nil { // Dir.Erase reports the errors
			size, _ := log.Size()
			before[i+1] += size
		}
	}
	var at int
	inLog := EraseProgress(opts.DryRun, func(done, total int64) {
		share := float64(done) / float64(max(total, 1))
		progress(before[at]+int64(share*float64(before[at+1]-before[at])), before[len(partitions)])
	})
	opts.Progress = func(p seglog.EraseProgress) {
		at = p.Index
		inLog(p)
	}
	res, err := d.Erase(ctx, partitions, &opts)
	all := Erasure{KeyRecords: res.KeyRecords}
	for _, p := range res.Partitions {
		all.Logs, err = append(all.Logs, Erased{EraseResult: p.EraseResult, Err: p.Err}), nil
	}
	return all, err
}

type eraseRequest struct {
	Partitions []erasePartition
	Options    seglog.EraseOptions
}

type erasePartition struct {
	Topic     string
	Partition int32
}

// Erase calls the function Erase in the server.
func (c *Client) Erase(ctx context.Context, partitions []seglog.PartitionInfo, opts seglog.EraseOptions, progress func(done, total int64)) (Erasure, error) {
	r := &eraseRequest{Options: opts}
	for _, p := range partitions {
		r.Partitions = append(r.Partitions, erasePartition{p.Topic, p.Partition})
	}
	res, err := c.call(ctx, request{Erase: r}, progress, nil)
	return res.Erase, err
}

func (c *call) erase(ctx context.Context, r *eraseRequest) (Erasure, error) {
	for i, key := range r.Options.Keys {
		if key == nil { // gob decodes the empty key as nil
			r.Options.Keys[i] = []byte{}
		}
	}
	var partitions []seglog.PartitionInfo
	for _, p := range r.Partitions {
		partitions = append(partitions, seglog.PartitionInfo{Topic: p.Topic, Partition: p.Partition})
	}
	all, err := Erase(ctx, c.dir, partitions, r.Options, c.setProgress)
	for i := range all.Logs {
		res, p := &all.Logs[i], partitions[i]
		if !r.Options.DryRun && len(res.Segments)+len(res.Files) > 0 { // a server logs only the warnings of its Dir
			c.opts.Logger.Info("erased records for logtool", "topic", p.Topic, "partition", p.Partition, "records", res.Records,
				"offsets", res.OffsetsText(maxRangesLogged), "below_start", res.Deleted, "segments", len(res.Segments), "files", len(res.Files), "complete", res.Err == nil)
		}
		if res.Err != nil && c.running.Err() != nil {
			res.Err = errStopping
		}
		if res.Err != nil {
			condition.Notice.Warn(c.opts.Logger, "a command for logtool failed", "command", "erase", "topic", p.Topic, "partition", p.Partition, "cause", res.Err)
		}
		res.Err = toWire(res.Err).orNil()
		if c.opts.ForwardedTo != nil {
			res.Forwarded = c.opts.ForwardedTo(p.Topic)
		}
	}
	return all, err
}
