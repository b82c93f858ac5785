package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/store/tier"
)

// This file lets the clean-up work without listing what it has deleted. In a versioned bucket each deleted object
// leaves a marker, and a listing takes longer with each marker in its range.

// A clean-up checks one needed object for each second of Writer.period, within these limits. The next one
// continues after them.
const minProbes, maxProbes = 16, 2000

// inventory has the sizes of the packs and segments in the store, and of the entries that a clean-up has had to
// keep. It comes from one listing, and from the writer's own requests.
type inventory struct {
	mu    sync.Mutex
	sizes map[string]int64 // nil until the listing begins

	// Writer.tidying guards the other fields.
	listed    bool
	entriesTo int64  // the entries up to this number are deleted, or are in sizes
	probed    string // the last key that was checked
}

func (v *inventory) add(key string, size int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.sizes != nil {
		v.sizes[key] = size
	}
}

// noteUpload is called for each attempt to create an object, because one that fails may still take effect.
func (v *inventory) noteUpload(key string, size int64) {
	if strings.HasPrefix(key, packsPrefix) || strings.HasPrefix(key, segmentsPrefix) {
		v.add(key, size)
	}
}

func (v *inventory) remove(keys []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, key := range keys {
		delete(v.sizes, key)
	}
}

// knownUploads returns the inventory. It lists the store only at the writer's first clean-up, and if an object
// that s needs is lost.
func (w *Writer) knownUploads(ctx context.Context, s *State) (map[string]int64, error) {
	v := &w.inventory
	if v.listed {
		v.mu.Lock()
		sizes := maps.Clone(v.sizes)
		v.mu.Unlock()
		for n := range w.yielded.Load() + 1 { // other processes create these
			if _, err := w.readAll(ctx, yieldKey(n), 0, 1); err == nil {
				sizes[yieldKey(n)] = 1
			}
		}
		if err := w.probeNeeded(ctx, s, sizes); !isDamage(err) {
			return sizes, err
		}
	}
	v.mu.Lock()
	v.sizes = map[string]int64{}
	v.mu.Unlock()
	sizes, err := w.listUploads(ctx)
	for key, size := range sizes {
		v.add(key, size)
	}
	v.listed = err == nil
	v.entriesTo = 0
	return sizes, err
}

// probeNeeded reads the last byte of objects that s needs. It returns a *DamageError if one has not the known size.
func (w *Writer) probeNeeded(ctx context.Context, s *State, sizes map[string]int64) error {
	v := &w.inventory
	needed := map[string]bool{}
	for _, f := range s.files {
		for _, e := range f.Extents {
			if seq, _, isEntry := seqIn(e.Object, entriesPrefix); !isEntry || seq <= v.entriesTo {
				needed[e.Object] = true
			}
		}
	}
	for r := range s.remoteSegments {
		for _, suffix := range []string{tier.LogSuffix, tier.IndexesSuffix, tier.ManifestSuffix} {
			needed[r.Key+suffix] = true
		}
	}
	keys := slices.Sorted(maps.Keys(needed))
	if n := int(min(max(w.period().Seconds(), minProbes), maxProbes)); len(keys) > n {
		next, _ := slices.BinarySearch(keys, v.probed)
		keys = slices.Concat(keys[next:], keys[:next])[:n]
		v.probed = keys[n-1]
	}
	return waiting.InParallel(ctx, parallelHeaders, len(keys), func(ctx context.Context, i int) error {
		size, known := sizes[keys[i]]
		last, err := w.readAll(ctx, keys[i], max(size-1, 0), 2)
		switch {
		case !known && isDamage(err): // the loss is known
			return nil
		case err == nil && int64(len(last)) != min(size, 1):
			return &DamageError{keys[i], errors.New("its size has changed")}
		}
		return err
	})
}
