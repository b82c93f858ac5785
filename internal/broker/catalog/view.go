package catalog

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/files/checkpoint"
)

// view indexes the topics. It only grows: any other change makes a new view.
type view struct {
	mu       sync.RWMutex
	byName   map[string]*Topic
	byID     map[[16]byte]*Topic
	byFolded map[string]string
	sorted   []*Topic // nil after a change

	topics, partitions int // without the internal ones
}

func newView(sorted []*Topic) *view {
	v := &view{byName: map[string]*Topic{}, byID: map[[16]byte]*Topic{}, byFolded: map[string]string{}}
	for _, t := range sorted {
		v.add(t)
	}
	v.sorted = sorted
	return v
}

func (v *view) add(t *Topic) {
	v.mu.Lock()
	defer v.mu.Unlock()
	// Clients need ids. A program need not store one, and a copied directory has
	// the id of its original.
	if t.ID == [16]byte{} || v.byID[t.ID] != nil {
		t.ID = checkpoint.TopicIDFor(t.Name)
	}
	v.byName[t.Name], v.byID[t.ID], v.byFolded[fold(t.Name)], v.sorted = t, t, t.Name, nil
	if !Internal(t.Name) {
		v.topics, v.partitions = v.topics+1, v.partitions+int(t.Partitions)
	}
}

func fold(name string) string { return strings.ReplaceAll(name, ".", "_") }

func (v *view) named(name string) *Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.byName[name]
}

func (v *view) withID(id [16]byte) *Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.byID[id]
}

func (v *view) twin(name string) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if other := v.byFolded[fold(name)]; other != name {
		return other
	}
	return ""
}

func (v *view) size() (topics, partitions int) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.topics, v.partitions
}

func (v *view) all() []*Topic {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.sorted == nil {
		v.sorted = slices.SortedFunc(maps.Values(v.byName), func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	}
	return v.sorted
}
