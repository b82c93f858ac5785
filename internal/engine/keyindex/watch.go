package keyindex

import "github.com/seglog/seglog/record"

// Watches tracks appends of selected keys. A conditional append looks up its key without blocking
// other appends, and then uses a Watch to learn whether that key was appended during the lookup. The
// caller must serialize all calls. The zero value watches nothing.
type Watches struct {
	byKey map[string]*Watch
}

// Watch is the state of one watched key.
type Watch struct {
	// Changes counts the appended records that have this key, and Last is the offset of the newest
	// such record. Last is -1 after a batch that could not be decoded.
	Changes, Last int64

	key   string
	users int
}

// Any reports whether at least one key is being watched.
func (ws *Watches) Any() bool { return len(ws.byKey) > 0 }

// Add watches a key until Remove.
func (ws *Watches) Add(key string) *Watch {
	w := ws.byKey[key]
	if w == nil {
		if ws.byKey == nil {
			ws.byKey = map[string]*Watch{}
		}
		w = &Watch{key: key}
		ws.byKey[key] = w
	}
	w.users++
	return w
}

// Remove undoes one Add.
func (ws *Watches) Remove(w *Watch) {
	w.users--
	if w.users == 0 {
		delete(ws.byKey, w.key)
	}
}

// Note updates the watches from batches that were just appended.
func (ws *Watches) Note(batches []byte, it *record.Iterator) {
	for len(batches) > 0 {
		b, err := record.Parse(batches)
		if err == nil && !b.IsControl() {
			err = ws.note(b, it)
		}
		if err != nil {
			for _, w := range ws.byKey {
				w.Changes, w.Last = w.Changes+1, -1
			}
			return
		}
		batches = batches[b.Size():]
	}
}

func (ws *Watches) note(b record.Batch, it *record.Iterator) error {
	if err := it.Reset(b); err != nil {
		return err
	}
	for it.Next() {
		r := it.Record()
		if w := ws.byKey[string(r.Key)]; w != nil && r.Key != nil {
			w.Changes, w.Last = w.Changes+1, r.Offset
		}
	}
	return it.Err()
}

// Group watches several keys together. The zero value watches nothing.
type Group struct {
	watches []*Watch
	changes int64 // their sum when the group was added
}

// AddGroup watches the keys until RemoveGroup.
func (ws *Watches) AddGroup(keys map[string]bool) Group {
	g := Group{watches: make([]*Watch, 0, len(keys))}
	for key := range keys {
		w := ws.Add(key)
		g.watches, g.changes = append(g.watches, w), g.changes+w.Changes
	}
	return g
}

// RemoveGroup undoes AddGroup.
func (ws *Watches) RemoveGroup(g *Group) {
	for _, w := range g.watches {
		ws.Remove(w)
	}
}

// Changed reports whether one of the keys may have been appended since AddGroup.
func (g *Group) Changed() bool {
	var changes int64
	for _, w := range g.watches {
		changes += w.Changes
	}
	return changes != g.changes
}
