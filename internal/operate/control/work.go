package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/files/brokermeta"
)

// Trim describes a deletion that the user has confirmed. Commands also apply it to a log that they have
// opened themselves.
type Trim struct {
	Start  int64 // the new log start offset
	Active bool  // the active segment is deleted too
}

// Trimmed is the result of a Trim.
type Trimmed struct {
	Segments []seglog.SegmentInfo
	Start    int64
}

// Apply deletes the records below t.Start, and so no record that was appended since the confirmation.
func (t Trim) Apply(log *seglog.Log) (Trimmed, error) {
	before, err := log.Segments()
	if err == nil {
		err = t.delete(log)
	}
	after, failed := log.Segments()
	done := Trimmed{Start: log.Offsets().Start}
	for _, s := range before {
		if len(after) > 0 && s.BaseOffset < after[0].BaseOffset {
			done.Segments = append(done.Segments, s)
		}
	}
	return done, errors.Join(err, failed)
}

// delete frees the sealed segments first, since the roll that replaces the active one needs a little space.
func (t Trim) delete(log *seglog.Log) error {
	if err := log.DeleteBefore(t.Start); err != nil || !t.Active {
		return err
	}
	if err := log.DeleteBefore(t.Start); err != nil { // a second call waits for the removal
		return err
	}
	if _, err := log.Roll(); err != nil {
		return err
	}
	return log.DeleteBefore(t.Start)
}

// Packed is the result of packing, with the offsets that explain what was skipped.
type Packed struct {
	seglog.PackResult
	End, LastStable int64
}

// Pack packs a log.
func Pack(ctx context.Context, log *seglog.Log, opts seglog.PackOptions) (Packed, error) {
	res, err := log.Pack(ctx, &opts)
	end := log.Offsets().End
	stable, failed := log.LastStableOffset()
	return Packed{res, end, stable}, errors.Join(err, failed)
}

// Compact compacts a log, and reports the progress of both phases as one.
func Compact(ctx context.Context, log *seglog.Log, opts seglog.CompactOptions, progress func(done, total int64)) (seglog.CompactResult, error) {
	opts.Progress = func(p seglog.CompactProgress) {
		// Building the key map and rewriting each read about the same number of bytes.
		done, total := p.Done, 2*p.Total
		if p.Rewriting {
			done += p.Total
		}
		progress(done, total)
	}
	return log.Compact(ctx, &opts)
}

type backupRequest struct {
	Window, Timeout time.Duration
}

// command returns the name of the command that has sent r, or "" if r asks for nothing known.
func (r *request) command() string {
	switch {
	case r.Repair != nil:
		return "repair"
	case r.Reindex != nil:
		return "reindex"
	case r.Trim != nil:
		return "trim"
	case r.Compact != nil:
		return "compact"
	case r.Pack != nil:
		return "pack"
	case r.Erase != nil:
		return "erase"
	case r.Backup != nil:
		return "backup"
	case r.SendBack != nil:
		return "jobs retry"
	case r.Changed != nil:
		return "users"
	}
	return ""
}

// changesStore is false for the requests that change nothing which is shipped. An erasure and a transaction wait for the
// store themselves.
func (r *request) changesStore() bool {
	return r.Backup == nil && r.Reindex == nil && r.Erase == nil && r.SendBack == nil && (r.Repair == nil || r.Repair.Apply)
}

// awaitStore waits until the store has what a request has changed, if acknowledgements wait for the store.
func (c *call) awaitStore(ctx context.Context, r *request) error {
	remote := c.dir.Hooks().RemoteOptions()
	if !remote.Sync {
		return nil
	}
	ship := c.dir.Ship
	if log, err := c.dir.Hooks().Partition(r.Topic, r.Partition); err == nil {
		ship = log.Ship // it fails if shipments leave the partition out
	}
	for {
		limited, cancel := context.WithTimeout(ctx, remote.Timeout)
		err := ship(limited)
		cancel()
		if err == nil {
			return nil
		}
		uploading := errors.Is(err, context.DeadlineExceeded) && c.dir.RemoteStats().Err == nil
		if !uploading {
			return fmt.Errorf("the change is made, but the remote store does not have it yet, so a takeover would undo it: %w", err)
		}
	}
}

// do carries out a request in the server.
func (c *call) do(ctx context.Context, r *request) (res result, err error) {
	switch {
	case r.command() == "":
		err = errors.New("the server does not know this request")
	case r.Changed != nil:
	case r.Repair != nil:
		r.Repair.Progress = c.setProgress
		if r.Store != "" {
			r.Repair.Remote = callersStore{c, r.Store}
		}
		res.Repair, err = c.dir.Repair(ctx, r.Topic, r.Partition, *r.Repair)
	case r.Reindex != nil:
		r.Reindex.Progress = c.setProgress
		res.Reindex, err = c.dir.Reindex(ctx, r.Topic, r.Partition, *r.Reindex)
		for i, s := range res.Reindex.Segments {
			res.Reindex.Segments[i].Damage = toWire(s.Damage).orNil()
		}
	case r.Erase != nil:
		res.Erase, err = c.erase(ctx, r.Erase)
	case r.SendBack != nil:
		res.Sent, err = consumer.Queue{Topic: r.Topic, Group: *r.SendBack}.SendBack(ctx, c.transactions)
	case r.Backup != nil:
		opts := seglog.BackupOptions{Window: r.Backup.Window, Timeout: r.Backup.Timeout, Progress: c.setProgress}
		res.Backup, err = c.dir.BackupTo(ctx, callersStore{c, r.Store}, opts)
	default:
		return c.changeLog(ctx, r)
	}
	return res, err
}

// changeLog carries out a request for which the partition stays online.
func (c *call) changeLog(ctx context.Context, r *request) (res result, err error) {
	if brokermeta.IsInternal(r.Topic) && (r.Compact == nil || !c.dir.TopicOptions(r.Topic).CleanupPolicy.Compacts()) {
		return res, fmt.Errorf("refused: the running server keeps the content of %s in memory: stop the server first", r.Topic)
	}
	log, err := c.dir.Hooks().Partition(r.Topic, r.Partition)
	switch {
	case err != nil:
	case r.Trim != nil:
		res.Trim, err = r.Trim.Apply(log)
	case r.Compact != nil:
		if r.Compact.MapBytes == 0 {
			r.Compact.MapBytes = c.opts.MapBytes
		}
		res.Compact, err = Compact(ctx, log, *r.Compact, c.setProgress)
	default:
		r.Pack.Progress = c.setProgress
		res.Pack, err = Pack(ctx, log, *r.Pack)
	}
	return res, err
}
