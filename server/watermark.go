package server

import "github.com/seglog/seglog"

// durableReads reports whether consumers see only what is on disk. Otherwise a power loss can
// take records that they have read, and other records then get the same offsets.
func (s *Server) durableReads() bool { return s.opts.Sync == seglog.SyncAlways }

// visibleEnd is the offset at which a consumer's reading ends: the high watermark, or with
// ReadCommitted the last stable offset.
func (s *Server) visibleEnd(log *seglog.Log, level seglog.Isolation) int64 {
	end := log.HighWatermark()
	if level == seglog.ReadCommitted {
		end, _ = log.LastStableOffset() // only a read-only log can fail
	}
	if s.durableReads() {
		return min(end, log.Offsets().Durable)
	}
	return end
}

func isolation(level int8) seglog.Isolation {
	if level == 1 {
		return seglog.ReadCommitted
	}
	return seglog.ReadUncommitted
}
