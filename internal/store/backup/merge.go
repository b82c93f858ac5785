package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// Shipping leaves a file in many small extents, in objects that it shares with other files.
// Merging uploads the same bytes again in fewer extents: a restore then needs fewer requests, and
// the clean-up can remove the old objects.

const (
	// smallExtent is the size below which an extent is worth merging with its neighbours.
	smallExtent = 256 << 10
	// maxMerged is the most sealed segments that one entry moves to objects of their own.
	maxMerged = 256
	// mergeTransfers is the number of parallel uploads of a merge. It is low, to leave bandwidth for
	// shipments.
	mergeTransfers = 2
)

// move is a run of extents that is uploaded again.
type move struct {
	key fileKey
	piece
	fromStore bool // the piece reads the stored file, not the local one
}

// merge uploads each sealed segment as an object of its own. If repack is true, it also merges the extents of
// the other files. A segment that is sealed during the call is left for the next call. This ensures that
// merge returns even if a log is busy, so that snapshots and the clean-up can run.
func (w *Writer) merge(ctx context.Context, repack bool) error {
	var sealed []fileKey
	for first := true; ; first = false {
		var moves map[*reader]move
		var uploads []*upload
		err := w.inTurn(ctx, func() error {
			if first {
				sealed = w.sortedUnmerged()
			}
			moves, uploads, sealed = w.planSealed(sealed, maxMerged)
			if len(uploads) == 0 && repack && w.state != nil {
				moves, uploads = w.planRepack()
				repack = false
			}
			return nil
		})
		if err == nil && len(uploads) > 0 {
			err = w.moveAll(ctx, moves, uploads)
		}
		if err == nil && w.Tier != nil {
			w.Tier(ctx)
		}
		if err != nil || len(uploads) == 0 {
			return err
		}
	}
}

// sortedUnmerged begins with the oldest segments, because a log is tiered in order.
func (w *Writer) sortedUnmerged() []fileKey {
	return slices.SortedFunc(maps.Keys(w.unmerged), func(a, b fileKey) int { return strings.Compare(a.name, b.name) })
}

func (w *Writer) newMove(key fileKey, position int64, extents []Extent) move {
	return move{key: key, piece: piece{&reader{Source: w.local[key.dir][key.name]}, position, sizeOf(extents), extents}}
}

// planSealed plans one round of uploads. It takes segments from the start of `sealed` until the round reaches
// its limit on segments or bytes. The result `rest` has the remaining segments.
func (w *Writer) planSealed(sealed []fileKey, maxSegments int) (moves map[*reader]move, uploads []*upload, rest []fileKey) {
	moves = map[*reader]move{}
	var size int64
	for i, key := range sealed {
		f, _ := w.state.file(key.dir, key.name)
		if source := w.local[key.dir][key.name]; !source.Sealed || source.Size != f.Size || f.isWhole() {
			delete(w.unmerged, key) // if w.local was reset, the next capture adds the key again
			continue
		}
		m := w.newMove(key, 0, f.Extents)
		id, _ := w.tidy.topicIDs.Load(key.dir)
		topicID, _ := id.(checkpoint.UUID)
		moves[m.from] = m
		uploads = append(uploads, &upload{newKey: w.naming().segment(key, topicID), pieces: []piece{m.piece}})
		if size += f.Size; len(uploads) == maxSegments || size > 16*packBytes {
			return moves, uploads, sealed[i+1:]
		}
	}
	return moves, uploads, nil
}

// planRepack plans to move the small extents out of entries, and all extents out of objects that are
// more than a quarter unused.
func (w *Writer) planRepack() (moves map[*reader]move, uploads []*upload) {
	used := w.state.usedBytes()
	moves = map[*reader]move{}
	var pieces []piece
	for _, dir := range slices.Sorted(maps.Keys(w.local)) {
		for _, name := range slices.Sorted(maps.Keys(w.local[dir])) {
			f, _ := w.state.file(dir, name)
			if w.local[dir][name].Sealed {
				continue
			}
			for _, m := range w.movesOf(fileKey{dir, name}, f, toRepack(f.Extents, used)) {
				moves[m.from], pieces = m, append(pieces, m.piece)
			}
		}
	}
	return moves, w.naming().packs(pieces)
}

// usedBytes returns for each object how many of its bytes the files use.
func (s *State) usedBytes() map[string]int64 {
	used := map[string]int64{}
	for _, f := range s.files {
		for _, e := range f.Extents {
			used[e.Object] += e.Size
		}
	}
	return used
}

// movesOf returns a move for each run of selected extents of a file.
func (w *Writer) movesOf(key fileKey, f File, selected []bool) (moves []move) {
	var position int64
	for from, to := 0, 0; from < len(selected); from = to {
		for to < len(selected) && selected[to] == selected[from] {
			to++
		}
		if selected[from] {
			moves = append(moves, w.newMove(key, position, f.Extents[from:to]))
		}
		position += sizeOf(f.Extents[from:to])
	}
	return moves
}

// toRepack reports for each extent of a file whether planRepack moves it. `used` has the number of bytes in
// use for each object. An extent is selected if
//
//   - more than a quarter of its object is unused,
//   - it is small and lies in an entry,
//   - it is small, and the small or selected extents directly after it total at least its size, or
//   - it is small and directly follows a selected extent.
//
// Because of the third rule, a file keeps a logarithmic number of small extents, and each byte moves a
// logarithmic number of times.
func toRepack(extents []Extent, used map[string]int64) []bool {
	selected := make([]bool, len(extents))
	var after int64 // total size of the small or selected extents that directly follow e
	for i, e := range slices.Backward(extents) {
		small := e.Size < smallExtent
		selected[i] = 4*used[e.Object] < 3*e.Of || small && (strings.HasPrefix(e.Object, entriesPrefix) || after >= e.Size)
		if after += e.Size; !small && !selected[i] {
			after = 0
		}
	}
	// Also select a small extent that follows a selected extent. If it stayed unselected, it could split one
	// run of selected extents into two.
	for i := 1; i < len(extents); i++ {
		selected[i] = selected[i] || selected[i-1] && extents[i].Size < smallExtent
	}
	return selected
}

// moveAll performs the uploads, and then commits one entry that replaces the old extents with the uploaded
// extents. It skips a move if the file's extents in that range have changed in the meantime.
func (w *Writer) moveAll(ctx context.Context, moves map[*reader]move, uploads []*upload) error {
	err := waiting.InParallel(ctx, mergeTransfers, len(uploads), func(ctx context.Context, i int) error {
		u := uploads[i]
		for len(u.pieces) > 0 {
			err := w.put(ctx, u, nil)
			var bad *pieceError
			if !errors.As(err, &bad) || moves[bad.from].fromStore {
				return err
			}
			// One piece cannot be read, or has changed. Retry the upload without that piece. The state keeps
			// the piece's old extents, so a damaged local file does not replace its good copy in the store.
			if from := bad.from; (errors.Is(err, errMismatch) || !errors.Is(err, ErrChanged)) && from.check() == nil {
				w.reportLocalDamage(moves[from].key, err)
			}
			u.pieces = slices.DeleteFunc(u.pieces, func(p piece) bool { return p.from == bad.from })
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.inTurn(ctx, func() error {
		if err := w.resolveOutcome(ctx); err != nil {
			return err
		}
		e := new(entry)
		for _, u := range uploads {
			for i, p := range u.pieces {
				w.addMove(e, moves[p.from], u.extents[i])
			}
		}
		if len(e.Changes) > 0 {
			if err := w.commit(ctx, e, nil); err != nil {
				return err
			}
		}
		for _, m := range moves {
			if source := w.local[m.key.dir][m.key.name]; source.ID == m.from.ID && m.from.Sealed {
				delete(w.unmerged, m.key)
			}
		}
		return nil
	})
}

func (w *Writer) addMove(e *entry, m move, to []Extent) {
	f, _ := w.state.file(m.key.dir, m.key.name)
	first := f.boundary(m.position)
	if first < 0 || !slices.Equal(f.Extents[first:min(first+len(m.want), len(f.Extents))], m.want) {
		return
	}
	delete(w.staged, m.key) // the staged version may refer to the old extents
	sp := splice{Name: m.key.name, From: m.position, To: m.position + m.size, Extents: to, Stamp: f.Stamp}
	e.Changes = append(e.Changes, change{Path: m.key.dir, Splices: []splice{sp}})
}
