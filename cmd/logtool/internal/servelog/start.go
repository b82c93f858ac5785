package servelog

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/version"
)

// LogStart logs the start. After a crash it also logs what the recovery did, when that has ended.
// Closing the Dir ends the recovery early. Call the result after that.
func LogStart(log *slog.Logger, dir *seglog.Dir, began time.Time, partitions []seglog.PartitionInfo) (wait func()) {
	stats := dir.Stats()
	crashed := !stats.Clean && len(partitions) > 0 // a new directory has no marker either
	log.Info("started", "version", version.Number, "dir", dir.Path(), "clean", !crashed, "partitions", len(partitions),
		"pid", os.Getpid(), "elapsed", time.Since(began).Round(time.Millisecond))
	if stats.RestoredAppends > 0 {
		log.Info("restored records from the journal", "partitions", stats.RestoredPartitions, "appends", stats.RestoredAppends)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if crashed && dir.Load(context.Background(), nil) == nil { // this joins the Dir's own recovery
			logRecovery(log, dir, began, partitions)
		}
	}()
	return func() { <-done }
}

func logRecovery(log *slog.Logger, dir *seglog.Dir, began time.Time, partitions []seglog.PartitionInfo) {
	var recovered, scanned, cut, damaged, failed int
	var cutBytes int64
	for _, p := range partitions {
		var stats seglog.Stats
		l, err := dir.Hooks().Partition(p.Topic, p.Partition)
		if err == nil {
			stats, err = l.Stats()
		}
		r, before := stats.Recovery, cutBytes
		switch {
		case errors.Is(err, seglog.ErrNoPartition), errors.Is(err, seglog.ErrClosed):
			continue
		case err != nil:
			failed++
			continue
		case !r.Clean:
			recovered++
		}
		for _, c := range r.Cut {
			if !c.Zeros {
				cutBytes += c.Bytes
			}
		}
		if cutBytes > before {
			cut++
		}
		if len(r.Damaged)+len(r.Missing) > 0 {
			damaged++
		}
		scanned += r.Scanned
	}
	if scanned == 0 { // an offline command also removes the marker of a clean stop, but it closes its logs
		return
	}
	log.Info("recovered after an unclean stop", "partitions", recovered, "scanned_segments", scanned, "cut_partitions", cut, "cut_bytes", cutBytes,
		"damaged_partitions", damaged, "failed_partitions", failed, "elapsed", time.Since(began).Round(time.Millisecond))
}
