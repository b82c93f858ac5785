package repair

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Package txn writes this header with each decision; see docs/reference/format/transaction-state.md.
const outcomeHeader, outcomeFormat = "seglog.outcome.v1", "%s %d %d %d %t"

// outcomes has the decided transactions of a log, by producer id and first offset.
type outcomes map[[2]int64]outcome

type outcome struct {
	end       int64 // the offset after the transaction's last record in the log
	committed bool
}

// lostMarkers puts a marker into the lost offsets [from, to) for each open transaction that the coordinator has
// ended and that has no record after them. Otherwise the producer's next marker would decide that transaction.
func (r *findings) lostMarkers(t *abortedTxns, from, to int64, take func(record.Batch) error) (err error) {
	if max(from, t.next) >= to || len(t.open) == 0 {
		return nil
	}
	if r.outcomes == nil {
		r.outcomes, err = r.log.readOutcomes()
	}
	for _, result := range []record.ControlType{record.Abort, record.Commit} { // aborts first, in case the offsets run out
		for _, producer := range slices.Sorted(maps.Keys(t.open)) {
			o, known := r.outcomes[[2]int64{producer, t.open[producer]}]
			_, seen := t.epochs[producer]
			if at := max(from, t.next); err == nil && known && seen && o.committed == (result == record.Commit) && o.end <= to && at < to {
				var marker record.Batch
				if marker, err = t.marker(producer, at, result); err == nil {
					err = take(marker)
				}
			}
		}
	}
	return err
}

// readOutcomes reads __transaction_state, which a server may be writing. It skips what is damaged.
func (l *closedLog) readOutcomes() (outcomes, error) {
	root, all := filepath.Dir(l.Path), outcomes{}
	dirs, err := l.FS.ReadDir(root)
	for _, dir := range dirs {
		if name, bad := layout.ParseDir(dir.Name()); bad != nil || name.Topic != "__transaction_state" || name.State != layout.Live {
			continue
		}
		files, failed := l.FS.ReadDir(filepath.Join(root, dir.Name()))
		for _, file := range files {
			if f, ok := layout.ParseFile(file.Name()); ok && strings.HasSuffix(file.Name(), ".log") {
				failed = errors.Join(failed, l.addOutcomes(all, filepath.Join(root, dir.Name(), file.Name()), f.Base))
			}
		}
		err = errors.Join(err, failed)
	}
	return all, err
}

func (l *closedLog) addOutcomes(all outcomes, path string, base int64) error {
	f, err := l.FS.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) { // compacted meanwhile
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var walk segment.Walker
	var it record.Iterator
	defer it.Close()
	for walk.Reset(f, base, 0, info.Size()); walk.Next(); {
		if walk.Part().Kind != segment.Whole {
			continue
		}
		b, err := walk.Batch()
		if err != nil {
			return err
		}
		for r, err := range b.Records(&it) {
			for i := 0; err == nil && i < len(r.Headers); i++ {
				var log string
				var key [2]int64
				var o outcome
				_, bad := fmt.Sscanf(string(r.Headers[i].Value), outcomeFormat, &log, &key[0], &key[1], &o.end, &o.committed)
				if bad == nil && r.Headers[i].Key == outcomeHeader && log == filepath.Base(l.Path) {
					all[key] = o
				}
			}
		}
	}
	return walk.Err()
}
