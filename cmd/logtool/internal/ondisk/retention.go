package ondisk

import (
	"errors"
	"io/fs"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/retention"
)

// RetentionFacts describes a log to the library's retention planner. segments is the result of
// log.Segments.
func RetentionFacts(a *app.App, log *seglog.Log, segments []seglog.SegmentInfo) retention.Log {
	byBase := make(map[int64]seglog.SegmentInfo, len(segments))
	for _, s := range segments {
		byBase[s.BaseOffset] = s
	}
	return retention.Log{
		Start: log.Offsets().Start,
		Segments: func(yield func(retention.Segment, error) bool) {
			for _, s := range segments {
				if !yield(retention.Segment{Base: s.BaseOffset, Next: s.NextOffset, Size: s.Size, Active: s.Active}, nil) {
					return
				}
			}
		},
		Newest: func(s retention.Segment) (seglog.TimestampOffset, error) {
			return seglog.TimestampOffset{Timestamp: byBase[s.Base].MaxTimestamp, Offset: seglog.NoOffset}, nil
		},
		ModTime: func(s retention.Segment) (int64, error) {
			info, err := a.FS.Stat(LogPath(a.FS, log.Dir(), byBase[s.Base]))
			if errors.Is(err, fs.ErrNotExist) { // a writer is replacing it
				return a.Now().UnixMilli(), nil
			}
			if err != nil {
				return 0, err
			}
			return info.ModTime().UnixMilli(), nil
		},
	}
}
