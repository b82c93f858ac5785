package roster

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
)

// These errors keep a partition offline until an operator acts, as a failed disk does in Kafka.
var (
	ErrAbsent     = errors.New("absent or empty, and was not deleted")
	ErrOtherTopic = errors.New("its directory belongs to another topic of this name")
	ErrDiscarded  = errors.New("it was deleted while its directory was absent")
)

// IsRefusal reports whether an error of Check is a verdict, and not a failure to read the directory.
func IsRefusal(err error) bool {
	return errors.Is(err, ErrAbsent) || errors.Is(err, ErrOtherTopic) || errors.Is(err, ErrDiscarded)
}

// Check returns an error if the partition's directory is not the one that the list records. It ignores p.TopicID.
func (r *Roster) Check(p Partition) error {
	e := r.Get(p.Name)
	if p.Discarded {
		return fmt.Errorf("%w, and its settings are gone; move the directory away, or delete the topic again", ErrDiscarded)
	}
	if !e.Exists() {
		return nil
	}
	if r.copied {
		vacant, err := refetch.IsVacant(r.fsys, r.file(p.String()))
		if err != nil {
			return err
		}
		if vacant && r.mayHaveRecords(p, e) {
			return r.absence(p.Name)
		}
	}
	if e.TopicID == noID {
		return nil
	}
	path := r.file(p.String(), layout.PartitionMetadataName)
	m, err := checkpoint.ReadPartitionMetadata(r.fsys, path)
	if errors.Is(err, fs.ErrNotExist) && r.copied && !r.readOnly { // or the next shipment would remove it from the store
		if err := checkpoint.WritePartitionMetadata(r.fsys, path, checkpoint.PartitionMetadata{TopicID: e.TopicID}); !vfs.IsNoSpace(err) {
			return err
		}
	}
	if err == nil && !m.TopicID.IsZero() && m.TopicID != e.TopicID {
		return fmt.Errorf("%w: it has the topic id %s, want %s; move it away first, because deleting the topic deletes it too; "+
			"then put back the directory with the wanted id, or delete the topic; "+
			"to keep this directory instead, follow docs/operate/absent-partition.md",
			ErrOtherTopic, m.TopicID, checkpoint.UUID(e.TopicID))
	}
	return nil
}

func (r *Roster) absence(name Name) error {
	path := r.file(name.String())
	return fmt.Errorf("its directory %s is %w; put it back, or fetch its copy with %s (add --remote URL unless a server has the store), or delete the topic",
		path, ErrAbsent, scrub.RepairCommand(path))
}

// mayHaveRecords is false for a vacant directory that a crash during the partition's creation may have left.
func (r *Roster) mayHaveRecords(p Partition, e partitionlist.Entry) bool {
	if !r.exists(p.String()) || p.HighWatermark > 0 {
		return true
	}
	if r.exists(p.String(), layout.PartitionMetadataName) || e.Unshipped() {
		return false // the open fetches the segments that the store has
	}
	if r.store == nil {
		return true
	}
	stored, known := r.store.Copy(p.String())
	return !known || (stored != nil && stored.Log != nil && stored.Log.End > 0)
}
