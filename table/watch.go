package table

import (
	"container/list"
	"context"
	"iter"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/latest"
)

// watching has the loops over Watch, and the state whose changes they were told of.
type watching[V any] struct {
	mu       sync.Mutex // also guards the watchers' queues
	state    *latest.State[V]
	watchers map[*watcher]bool
}

// watcher has the keys that a loop over Watch has yet to get, in the order of their first changes.
type watcher struct {
	prefix string
	wake   chan struct{}
	queue  list.List // of pending
	queued map[string]*list.Element
}

type pending struct {
	key   string
	known bool // the loop may have a value of the key
}

// Watch yields the entries whose keys begin with prefix, and then each entry that changes or is deleted. A key that
// expires is deleted when its tombstone is appended. Watch never delays the table: if a key changes again before you get
// it, you get only its latest value. After the table has read the log again, you get all entries again, and the keys that
// are gone as deleted.
//
// The loop continues after a *DecodeError for a key. Any other error ends it, such as that of ctx.
func (t *Table[V]) Watch(ctx context.Context, prefix string) iter.Seq2[Entry[V], error] {
	return func(yield func(Entry[V], error) bool) {
		w := &watcher{prefix: prefix, wake: make(chan struct{}, 1), queued: map[string]*list.Element{}}
		first := t.watching.add(w)
		defer t.watching.remove(w)
		more := true
		if first != nil { // otherwise the table is closed
			first.From(prefix, func(r *latest.Row[V]) bool {
				if ctx.Err() != nil || first.Void() || !strings.HasPrefix(r.Key, prefix) {
					return false
				}
				if !t.watching.hasChanged(w, r.Key) && isLive(r) {
					more = yield(entryOf(r))
				}
				return more
			})
		}
		for more {
			p, r, err := t.nextChange(ctx, w)
			switch {
			case err != nil:
				yield(Entry[V]{}, err)
				return
			case isLive(r):
				more = yield(entryOf(r))
			case p.known:
				more = yield(Entry[V]{Key: p.key, Deleted: true}, nil)
			}
		}
	}
}

// nextChange waits for a key that has changed, and returns its row, which may be nil.
func (t *Table[V]) nextChange(ctx context.Context, w *watcher) (pending, *latest.Row[V], error) {
	for ctx.Err() == nil {
		failed := t.view.Failed()
		if _, err := t.view.State(ctx); err != nil {
			return pending{}, nil, err
		}
		if p, r, found := t.watching.take(w); found {
			return p, r, nil
		}
		select {
		case <-w.wake:
		case <-failed:
		case <-ctx.Done():
		}
	}
	return pending{}, nil, ctx.Err()
}

// add returns the state after which the watcher is told of each change.
func (ws *watching[V]) add(w *watcher) *latest.State[V] {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.watchers == nil {
		ws.watchers = map[*watcher]bool{}
	}
	ws.watchers[w] = true
	return ws.state
}

func (ws *watching[V]) remove(w *watcher) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.watchers, w)
}

func (ws *watching[V]) end() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.state = nil
}

func (ws *watching[V]) hasChanged(w *watcher, key string) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return w.queued[key] != nil
}

func (ws *watching[V]) take(w *watcher) (_ pending, _ *latest.Row[V], found bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.queue.Len() == 0 || ws.state == nil || ws.state.Void() {
		return pending{}, nil, false
	}
	p, _ := w.queue.Remove(w.queue.Front()).(pending)
	delete(w.queued, p.key)
	return p, ws.state.Get(p.key), true
}

// note is latest.Options.OnChange.
func (ws *watching[V]) note(now *latest.State[V], keys []string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	was := ws.state
	ws.state = now
	for w := range ws.watchers {
		if keys == nil {
			noteAll(w, was, true)
			noteAll(w, now, false)
		}
		for _, key := range keys {
			if strings.HasPrefix(key, w.prefix) {
				w.note(key, was.Get(key) != nil, now.Get(key) != nil)
			}
		}
		if w.queue.Len() > 0 {
			select {
			case w.wake <- struct{}{}:
			default:
			}
		}
	}
}

// noteAll tells a watcher that all keys of a state were removed, or added.
func noteAll[V any](w *watcher, s *latest.State[V], removed bool) {
	s.From(w.prefix, func(r *latest.Row[V]) bool {
		if !strings.HasPrefix(r.Key, w.prefix) {
			return false
		}
		w.note(r.Key, removed, !removed)
		return true
	})
}

// note records a change of a key. The arguments say whether the table had it before, and has it now.
func (w *watcher) note(key string, had, has bool) {
	at := w.queued[key]
	if at == nil {
		at = w.queue.PushBack(pending{key, had})
		w.queued[key] = at
	}
	if p, _ := at.Value.(pending); !p.known && !has {
		w.queue.Remove(at)
		delete(w.queued, key)
	}
}
