package repair

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// giveUpAll gives an empty segment to a log that has lost all its segments, or its directory. The rest of the repair
// then accepts the offsets below that segment as lost. It reports true if the repair has nothing more to do, as in a
// dry run.
func (r *repairing) giveUpAll(l *closedLog) (done bool, err error) {
	l.Existed = l.Host != nil // a Dir repairs only partitions that it has had
	end, lost, err := r.endOfLost(l)
	if !lost || err != nil {
		return false, err
	}
	if !r.opts.Apply {
		r.report.Rebuilt, r.report.Damage, r.report.End, r.report.EndLost = []string{layout.LogName(end)}, 1, end, true
		return true, nil
	}
	l.Existed = true
	if !l.locked {
		if err := l.ClaimToRepair(); err != nil {
			return false, err
		}
		l.locked = true
	}
	if end, lost, err = r.endOfLost(l); !lost || err != nil { // the log was not locked before
		return false, err
	}
	if err := l.RecordLoss(end); err != nil {
		return false, err
	}
	if !l.HasOwnState() {
		if err := l.markRecreated(); err != nil {
			return false, err
		}
	}
	s, err := segment.Create(l.Path, end, l.repairOptions(0))
	if err != nil {
		return false, err
	}
	r.report.Rebuilt = []string{layout.LogName(end)}
	return false, errors.Join(s.Retire(), l.FS.SyncDir(l.Path), l.SyncCreation())
}

// endOfLost reports whether the log has lost all its segments, and returns the highest offset that it is known to have
// reached.
func (r *repairing) endOfLost(l *closedLog) (end int64, lost bool, err error) {
	found, err := l.ListSegments()
	if len(found.Bases) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil // the next step reports the error
	}
	absent := err != nil
	if err := l.ReadState(); err != nil {
		return 0, false, err
	}
	if lost, err := l.HasLostAll(); !lost || err != nil {
		return 0, false, err
	}
	if vacant, _ := refetch.IsVacant(l.FS, l.Path); vacant && l.Ships && r.store == nil { // an empty log would contradict the copy
		return 0, false, fmt.Errorf("it is %w, and its directory ships: fetch it with --remote URL, or delete the topic", partitionlist.ErrLost)
	}
	if absent {
		return max(l.State.LogStartOffset, l.Synced().End), true, nil
	}
	list, _ := tier.ReadList(l.FS, l.Path) // the check of the log reports damage
	end, err = l.NextBase()
	return max(end, list.End()), true, err
}

// markRecreated gives the directory the id of the partition that it replaces, and the file that tells the two apart.
func (l *closedLog) markRecreated() error {
	list, err := partitionlist.Read(l.FS, filepath.Dir(l.Path))
	if err != nil {
		return err
	}
	if id := list.Get(filepath.Base(l.Path)).TopicID; id != [16]byte{} {
		err := checkpoint.WritePartitionMetadata(l.FS, filepath.Join(l.Path, layout.PartitionMetadataName), checkpoint.PartitionMetadata{TopicID: id})
		if err != nil {
			return err
		}
	}
	return vfs.MakeEmpty(l.FS, filepath.Join(l.Path, layout.RecreatedName))
}
