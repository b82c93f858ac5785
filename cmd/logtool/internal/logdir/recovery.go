package logdir

import (
	"cmp"
	"context"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
)

// findOverflows checks the last segment of every partition, if the directory is a Kafka broker's.
func (d *Dir) findOverflows() (found []health.IndexOverflow) {
	if !d.BelongsToBroker() {
		return nil
	}
	for _, p := range d.Partitions {
		if overflow, ok := d.Target(p).overflow(); ok {
			found = append(found, overflow)
		}
	}
	return found
}

// overflow ignores a log that cannot be read. The commands that read it report that.
func (t Target) overflow() (health.IndexOverflow, bool) {
	files, err := logfiles.New(t.Home.App.FS, t.Path, true).Find(nil, true)
	if err != nil || len(files.Bases) == 0 {
		return health.IndexOverflow{}, false
	}
	last, settings := files.Bases[len(files.Bases)-1], t.Settings()
	interval := cmp.Or(settings.IndexIntervalBytes, logfiles.DefaultIndexIntervalBytes)
	indexBytes := cmp.Or(settings.SegmentIndexBytes, logfiles.DefaultIndexBytes)
	least := indexfile.CoveringInterval(files.Logs[last].Size(), indexBytes)
	if int64(interval) >= least {
		return health.IndexOverflow{}, false
	}
	plan, err := seglog.Reindex(context.Background(), t.Path,
		seglog.ReindexOptions{DryRun: true, Only: []int64{last}, IndexIntervalBytes: interval, SegmentIndexBytes: indexBytes})
	if err != nil || len(plan.Segments) == 0 || plan.Segments[0].WidenedInterval == 0 {
		return health.IndexOverflow{}, false
	}
	return health.IndexOverflow{
		Partition: t.Name(),
		Segment:   layout.LogName(last),
		Cause:     fmt.Sprintf("with the topic's index.interval.bytes, its index entries do not fit into the segment.index.bytes of %d", indexBytes),
		Fix:       fmt.Sprintf("in Kafka, raise the segment.index.bytes of %s, or set its index.interval.bytes to %d or more", t.Topic, least),
	}, true
}
