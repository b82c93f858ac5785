package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// dirName begins the keys of a target directory in StateTopic. No copy can have this name.
const dirName = ":directory"

// compactAfter is how many outdated records StateTopic may have in a target directory, besides one for each partition.
const compactAfter = 4096

// dirPosition is the part of a cursor that a log of a target directory does not show.
type dirPosition struct {
	Version int `json:"version"`
	// End is the log end in the target. Next is valid only while the log ends there.
	End      int64      `json:"end"`
	Next     int64      `json:"next"`
	Revision string     `json:"revision,omitempty"`
	Times    *timeRange `json:"times,omitempty"`
}

// dirPositions is StateTopic in a target directory. The topic is created when a position first needs it.
type dirPositions struct {
	dir     *seglog.Dir
	stored  map[string]dirPosition // by key
	unsaved []seglog.Record
	records int // in the log, with a key of dirName
}

func readDirPositions(ctx context.Context, dir *seglog.Dir) (*dirPositions, error) {
	d := &dirPositions{dir: dir, stored: map[string]dirPosition{}}
	log, err := dir.Partition(StateTopic, 0)
	if errors.Is(err, seglog.ErrNoPartition) {
		return d, nil
	} else if err != nil {
		return nil, err
	}
	reader := newStateReader(dirName, 0)
	for r, err := range log.Records(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(string(r.Key), dirName+"/") {
			reader.apply(r.Clone())
			d.records++
		}
	}
	for key := range reader.values {
		var pos dirPosition
		if err := reader.decode(key, &pos); err != nil {
			return nil, err
		}
		d.stored[key] = pos
	}
	return d, nil
}

// restore completes the cursor of a log. A log that was copied from a cluster, or by release 0.9.0, may have no record.
func (d *dirPositions) restore(tp offsetslog.TopicPartition, r *replica) {
	pos := d.stored[positionKey(dirName, tp)]
	r.cursor.Revision, r.Times = pos.Revision, pos.Times
	if pos.End == r.Next && pos.Times != nil {
		r.Next = max(r.Next, pos.Next)
	}
}

// note queues the position of a log for dirPositions.save, if it has changed.
func (d *dirPositions) note(tp offsetslog.TopicPartition, r *replica) {
	key, pos := positionKey(dirName, tp), dirPosition{stateVersion, r.Offsets().End, r.Next, r.cursor.Revision, r.Times}
	old, known := d.stored[key]
	if pos.Revision == "" && pos.Times == nil {
		if delete(d.stored, key); known {
			d.unsaved = append(d.unsaved, stateRecord(key, nil))
		}
		return
	}
	rec := stateRecord(key, pos)
	if before, _ := json.Marshal(old); string(before) != string(rec.Value) {
		d.stored[key], d.unsaved = pos, append(d.unsaved, rec)
	}
}

// save stores the queued positions durably.
func (d *dirPositions) save(ctx context.Context) (err error) {
	if len(d.unsaved) == 0 {
		return nil
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("store the position in the topic %s: %w", StateTopic, err)
		}
	}()
	if d.dir.Incarnation(StateTopic, 0).Serial == 0 {
		if err := d.dir.StoreTopicSettings(StateTopic, stateSettings()); err != nil {
			return err
		}
	}
	log, err := d.dir.EnsurePartition(StateTopic, 0)
	if err != nil {
		return err
	}
	for never := seglog.SyncNever; len(d.unsaved) > 0; {
		n := min(len(d.unsaved), 500) // these fit into a batch of the default size
		if _, err := log.Append(d.unsaved[:n], &seglog.AppendOptions{Sync: &never}); err != nil {
			return err
		}
		d.unsaved, d.records = d.unsaved[n:], d.records+n
	}
	if err := log.Sync(); err != nil || d.records < 2*len(d.stored)+compactAfter || ctx.Err() != nil {
		return err
	}
	if _, err := log.Roll(); err != nil {
		return err
	}
	d.records = len(d.stored)
	_, err = log.Compact(ctx, nil)
	return err
}
