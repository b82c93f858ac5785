package serve

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/version"
	"github.com/seglog/seglog/server"
)

// stopPatience is how long requests may go on after a stop. It is below the ten seconds after which a
// container is killed.
const stopPatience = 5 * time.Second

// logStart logs the start. After a crash it also logs what the recovery did, when that has ended.
// Closing the Dir ends the recovery early. Call the result after that.
func logStart(log *slog.Logger, dir *seglog.Dir, began time.Time, partitions []seglog.PartitionInfo) (wait func()) {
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
		l, err := dir.Partition(p.Topic, p.Partition)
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
	log.Info("recovered after an unclean stop", "partitions", recovered, "scanned_segments", scanned, "cut_partitions", cut, "cut_bytes", cutBytes,
		"damaged_partitions", damaged, "failed_partitions", failed, "elapsed", time.Since(began).Round(time.Millisecond))
}

// awaitEnd reloads the server's files at each hangup and runs the commands of --test, until ctx or the
// commands end, or `ended` has an error.
func (s *serve) awaitEnd(ctx context.Context, log *slog.Logger, dir *seglog.Dir, srv *server.Server, ended <-chan error) error {
	for {
		select {
		case <-s.hangups:
			if err := srv.Reload(); err != nil { // the server has logged the causes
				log.Error("SIGHUP: some files could not be reloaded, and their old content stays in use")
			} else {
				log.Info("SIGHUP: the users and certificates are up to date")
			}
		case line, open := <-s.test.commands:
			if err := s.runTestCommand(line, open, dir, srv); err != nil {
				return err
			}
			if reason := s.test.stoppedBy; reason != nil {
				log.Info("stopping", "reason", reason)
				return nil
			}
		case <-ctx.Done():
			log.Info("stopping", "reason", context.Cause(ctx))
			return nil
		case err := <-ended:
			log.Info("stopping", "reason", err)
			return err
		}
	}
}

// shutDown stops the server. After the given time it disconnects the remaining clients. That is still a
// clean stop, because Shutdown completes the changes that have begun, such as the deletion of a topic.
func shutDown(log *slog.Logger, srv *server.Server, patience time.Duration) error {
	timer := time.AfterFunc(patience, func() {
		if n := srv.Connections(); n > 0 {
			srv.CloseConnections()
			log.Warn("disconnected the remaining clients; completing their changes", "connections", n)
		}
	})
	defer timer.Stop()
	return srv.Shutdown(context.Background())
}

func logStop(log *slog.Logger, began time.Time, err error) {
	log.Info("stopped", "clean", err == nil, "elapsed", time.Since(began).Round(time.Millisecond))
}
