package table

import (
	"container/list"
	"context"
	"iter"
	"strings"
	"sync"
)

// watcher has the keys that a loop over Watch has yet to get, in the order of their first changes.
type watcher struct {
	prefix string
	wake   chan struct{}

	mu     sync.Mutex
	queue  list.List // of pending
	queued map[string]*list.Element
}

type pending struct {
	key   string
	known bool // the loop has a value of the key
}

// Watch yields the entries whose keys begin with prefix, in no order, and then each entry that changes or is deleted.
// It never delays the table: if a key changes again before you get it, you get only its latest value. After the
// table has read the log again, you get all entries again, and the keys that are gone as deleted.
//
// The loop continues after a *DecodeError for a key. Any other error ends it, such as that of ctx.
func (t *Table[V]) Watch(ctx context.Context, prefix string) iter.Seq2[Entry[V], error] {
	return func(yield func(Entry[V], error) bool) {
		w := &watcher{prefix: prefix, wake: make(chan struct{}, 1), queued: map[string]*list.Element{}}
		defer t.watch(w)()
		for {
			err := ctx.Err()
			if err == nil {
				err = t.readLock(ctx, nil)
			}
			if err != nil {
				yield(Entry[V]{}, err)
				return
			}
			key, changed := w.take()
			r, found := t.rows[key]
			t.mu.RUnlock()
			if changed {
				e, err := r.entry(key)
				e.Deleted = !found
				if !yield(e, err) {
					return
				}
				continue
			}
			select {
			case <-w.wake:
			case <-ctx.Done():
			}
		}
	}
}

func (t *Table[V]) watch(w *watcher) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watchers[w] = true
	if t.complete {
		for key := range t.rows {
			w.note(key, false, true)
		}
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.watchers, w)
	}
}

// noteAllLocked tells the watchers that all keys are being removed, or have been added.
func (t *Table[V]) noteAllLocked(removed bool) {
	for w := range t.watchers {
		for key := range t.rows {
			w.note(key, removed, !removed)
		}
	}
}

// note records a change of a key. The arguments say whether the table had it before, and has it now.
func (w *watcher) note(key string, had, has bool) {
	if !strings.HasPrefix(key, w.prefix) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	at := w.queued[key]
	if at == nil {
		at = w.queue.PushBack(pending{key, had})
		w.queued[key] = at
	}
	if p, _ := at.Value.(pending); !p.known && !has {
		w.queue.Remove(at)
		delete(w.queued, key)
	}
	signal(w.wake)
}

func (w *watcher) take() (key string, found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queue.Len() == 0 {
		return "", false
	}
	p, _ := w.queue.Remove(w.queue.Front()).(pending)
	delete(w.queued, p.key)
	return p.key, true
}
