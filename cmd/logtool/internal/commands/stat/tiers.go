package stat

import (
	"cmp"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/record"
)

// tierOf says where a segment is: "local", "both" or "remote". In a store, "backup" is a segment that is
// not tiered.
func tierOf(s seglog.SegmentInfo) string {
	switch {
	case s.Offloaded && s.Remote:
		return "remote"
	case s.Offloaded:
		return "backup"
	case s.Remote:
		return "both"
	}
	return "local"
}

// statsOf is like log.Stats and log.Tiers. For a log in a store, the Stats count all segments.
func statsOf(a *app.App, log *seglog.Log) (seglog.Stats, seglog.Tiers, error) {
	stats, err := log.Stats()
	if p := a.InStore(log.Dir()); p != nil {
		stats.Segments, stats.Size = len(p.Segments), ondisk.TotalSize(p.Segments)
		return stats, seglog.Tiers{}, err
	}
	return stats, log.Tiers(), err
}

// lastTimeOf returns the largest timestamp of the segments, or NoTimestamp if one of them does not say.
func lastTimeOf(segments []seglog.SegmentInfo) int64 {
	last := int64(record.NoTimestamp)
	for _, s := range segments {
		if last = max(last, s.MaxTimestamp); tierOf(s) == "backup" && s.Size > 0 {
			return record.NoTimestamp
		}
	}
	return last
}

// tierSums are the totals of the remote segments of logs on a local disk.
type tierSums struct {
	remote, offloaded         int
	remoteSize, offloadedSize int64
}

func (sum *tierSums) addTiers(t seglog.Tiers) {
	sum.remote, sum.remoteSize = sum.remote+t.RemoteSegments, sum.remoteSize+t.RemoteBytes
	sum.offloaded, sum.offloadedSize = sum.offloaded+t.OffloadedSegments, sum.offloadedSize+t.OffloadedBytes
}

func sumOf(t seglog.Tiers) (sum tierSums) {
	sum.addTiers(t)
	return sum
}

func (sum tierSums) addKeys(obj *app.Object) {
	if sum.remote > 0 {
		obj.Int("remote_segments", int64(sum.remote)).Int("remote_size", sum.remoteSize).
			Int("offloaded_segments", int64(sum.offloaded)).Int("offloaded_size", sum.offloadedSize)
	}
}

func (sum tierSums) addRows(out *app.Output, table *app.Table) {
	if sum.remote > 0 {
		table.Row("remote", fmt.Sprintf("%s, %s", app.Plural(int64(sum.remote), "segment", "segments"), out.Size(sum.remoteSize)))
		table.Row("offloaded", fmt.Sprintf("%s of them, %s: not counted in segments and log size", app.Commas(int64(sum.offloaded)), out.Size(sum.offloadedSize)))
	}
}

func addTierKeys(obj *app.Object, t seglog.Tiers) {
	if sumOf(t).addKeys(obj); t.RemoteSegments > 0 {
		obj.Int("local_start_offset", t.LocalStart).Int("remote_end_offset", t.RemoteEnd).Text("store", t.Store)
	}
}

// storeText says what kind of store a log is in.
func storeText(p *storefs.Partition) string {
	if p.Cluster {
		return "a cluster's; the newest records are only on its brokers"
	}
	return "seglog's, at its newest point"
}

// localPolicy returns the limits after which a tiered topic's segments leave the disk.
func localPolicy(o seglog.Options) retention.Policy {
	p := retention.Policy{Bytes: cmp.Or(o.LocalRetentionBytes, o.RetentionBytes), Time: cmp.Or(o.LocalRetentionTime, o.RetentionTime), CapsTime: true}
	if o.LocalRetentionBytes == -2 { // Kafka's value for "the same"
		p.Bytes = o.RetentionBytes
	}
	return p
}
