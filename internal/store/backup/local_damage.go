package backup

import (
	"log/slog"
	"path"
	"slices"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file keeps damage on the local disk from replacing an intact copy in the store.

// localDamage returns the condition.Condition that reports a damaged local file. The condition is cleared
// when a point removes the file, or when a new comparison with the store finds no damage. Repairing the file
// causes such a comparison.
func (w *Writer) localDamage(key fileKey) condition.Condition {
	stored := func() bool {
		w.stateMu.Lock()
		defer w.stateMu.Unlock()
		_, exists := w.state.file(key.dir, key.name)
		return exists
	}
	return condition.Condition{Cause: condition.RemoteStore, Subject: "local damage " + path.Join(key.dir, key.name), Level: slog.LevelError, Lasts: stored}
}

func (w *Writer) reportLocalDamage(key fileKey, cause error) {
	w.localDamage(key).Raise(w.Logger, "a local file cannot be read, or differs from its copy in the store; run logtool verify",
		"file", path.Join(key.dir, key.name), "cause", cause)
}

// differsOnlyByDamage reports whether local damage explains every difference between a segment and its stored
// version f. That is so if each extent of f either matches the local bytes or overlaps a damaged local batch.
// The local file may be longer than f. If the result is true, the caller keeps the stored bytes, so that a
// repair can use them.
func (it *item) differsOnlyByDamage(buf []byte, f File) bool {
	name, _ := layout.ParseFile(it.Name)
	if name.Kind != layout.Log || it.folder.Log == nil || f.Size > it.Size || it.open() != nil || it.file == nil {
		return false
	}
	var damaged [][2]int64 // from, to
	inDamage := false
	err := tier.EachBatch(it.file, name.Base, it.folder.Log.End, it.Size, func(_ record.Batch, position int64, damage *segment.CorruptionError) error {
		if damage != nil && !inDamage {
			damaged = append(damaged, [2]int64{position, it.Size})
		} else if damage == nil && inDamage {
			damaged[len(damaged)-1][1] = position
		}
		inDamage = damage != nil
		return nil
	})
	var position int64
	for _, e := range f.Extents {
		if err != nil {
			break
		}
		if !slices.ContainsFunc(damaged, func(d [2]int64) bool { return d[0] < position+e.Size && position < d[1] }) {
			if sum, err := it.checksum(buf, position, e.Size); err != nil || sum != e.CRC {
				return false
			}
		}
		position += e.Size
	}
	return err == nil
}
