package storefs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

var (
	// ErrURL means that a URL is invalid.
	ErrURL = errors.New("invalid URL")
	// ErrDamaged means that an object of a backup is missing, or does not match its checksum.
	ErrDamaged = errors.New("damaged object")
	// ErrNothing means that a store does not have what a URL names.
	ErrNothing = errors.New("nothing at the URL")
)

// marked adds one of these categories to an error, without adding to its text.
type marked struct{ error, category error }

func (e marked) Error() string   { return e.error.Error() }
func (e marked) Unwrap() []error { return []error{e.error, e.category} }

// View is the part of a store that one URL names: the whole store, a partition, or a file.
type View struct {
	Store remote.Store
	// Path is the URL without its query. It names the view in the file system that Mount returns.
	Path string
	// Root is the part of Path that names the store.
	Root string
	// Cluster is true if the store has no history of seglog, and is read as Aiven's plugin writes it.
	Cluster bool

	ctx     context.Context
	timeout time.Duration
	warn    func(format string, args ...any)
	reader  backup.Reader
	cache   *tier.Cache
	windows windows

	below      []string                              // the elements of Path after Root
	partitions map[string]func() (*Partition, error) // by name; "." is the only log of its store
	deeper     string                                // see listing
	old        bool                                  // see listing
	settings   folder                                // see SettingsFiles
	damage     []seglog.Problem                      // see TakeDamage
}

// Partition describes a log in a store.
type Partition struct {
	*View
	Start, End int64
	// Segments are all marked as offloaded. Those that are not tiered have no indexes in the store, so
	// their MaxTimestamp is -1 and their LastOffset is only an upper bound.
	Segments []seglog.SegmentInfo

	files     folder
	padded    bool           // files has an empty last segment that the log does not have
	shortened map[int64]bool // by base offset; see shorten
}

// Open finds the store in a URL. A partition is not an object, so the last elements of a URL name a
// partition and a file only if no key begins with them. Open reads no object. The caller closes the View.
func Open(ctx context.Context, url string, timeout time.Duration, warn func(format string, args ...any)) (*View, error) {
	root, query, hasQuery := strings.Cut(url, "?")
	if hasQuery {
		query = "?" + query
	}
	v := &View{Path: root, ctx: ctx, timeout: timeout, warn: warn, partitions: map[string]func() (*Partition, error){}}
	for {
		store, err := stores.Open(ctx, root+query)
		if stores.MayPass(err) {
			return nil, err
		} else if err != nil {
			return nil, marked{err, ErrURL}
		}
		v.Store, v.Root, v.reader = store, root, backup.NewReader(store, timeout)
		parent, name := path.Split(strings.TrimRight(root, "/"))
		_, notPartition := layout.ParseDir(name)
		isFile := len(v.below) == 0 && isFileName(name)
		if notPartition != nil && !isFile || len(v.below) > 0 && !isFileName(v.below[0]) || !strings.Contains(key(parent), "/") {
			break
		}
		if page, _, err := v.reader.List(ctx, "", ""); err != nil {
			return nil, fmt.Errorf("%s: %w", store, err)
		} else if len(page) > 0 {
			break
		}
		root, v.below = strings.TrimRight(parent, "/"), slices.Insert(v.below, 0, name)
	}
	v.cache = newCache(v.reader, timeout)
	return v, nil
}

func isFileName(name string) bool {
	_, ok := layout.ParseFile(name)
	return ok || name == layout.TiersName
}

// Close ends the downloads.
func (v *View) Close() { v.cache.Close() }

// IsRoot reports whether the URL names the whole store.
func (v *View) IsRoot() bool { return len(v.below) == 0 }

// HasDeeperSegments reports whether Mount has seen segments under a longer prefix.
func (v *View) HasDeeperSegments() bool { return v.deeper != "" }

// HasHistory reports whether seglog has written to the store.
func (v *View) HasHistory() (bool, error) { return v.reader.HasHistory(v.ctx) }

// Mount finds the partitions of the view, and returns fsys with the view at v.Path. The manifests of a
// cluster's partition are read when the partition is first used.
func (v *View) Mount(fsys vfs.FS) (vfs.FS, error) {
	var only layout.Dir
	if len(v.below) > 0 && !isFileName(v.below[0]) {
		only, _ = layout.ParseDir(v.below[0])
	}
	ours, err := v.HasHistory()
	v.Cluster = !ours
	if err == nil && ours {
		err = v.findLogs()
	} else if err == nil {
		err = v.findUploads(only)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", v.Store, err)
	}
	o, top := &overlay{FS: fsys, dirs: map[string]func() (folder, error){}}, folder{}
	if earlier, ok := fsys.(*overlay); ok { // another argument may name the same store
		o.FS, o.dirs = earlier.FS, maps.Clone(earlier.dirs)
	}
	for name, load := range v.partitions {
		named := only.Topic == "" || name == v.below[0]
		if named {
			top[name] = &node{}
		}
		if named || name == schema.Topic+"-0" { // it is not listed, but decodes the records that are
			o.dirs[key(v.Root+"/"+name)] = func() (folder, error) {
				p, err := load()
				if err != nil {
					return nil, err
				}
				return p.files, nil
			}
		}
	}
	if len(top) == 0 {
		return nil, marked{v.nothing(only), ErrNothing}
	}
	if top["."] == nil && (v.IsRoot() || o.dirs[key(v.Root)] == nil) {
		o.dirs[key(v.Root)] = func() (folder, error) { return top, nil }
	}
	return o, nil
}

func (v *View) nothing(only layout.Dir) error {
	switch root := strings.TrimRight(v.Root, "/"); {
	case v.old:
		return fmt.Errorf("%s holds a backup of seglog 0.2, which must be restored to be read", root)
	case v.deeper != "":
		return fmt.Errorf("the segments in %s have a longer prefix, as in %s/%.300s", root, root, v.deeper)
	case only.Topic != "":
		return fmt.Errorf("%s has no partition %s", root, v.below[0])
	}
	return fmt.Errorf("%s holds neither a backup nor the segments of a cluster", v.Root)
}

func (v *View) add(name string, load func() (*Partition, error)) {
	v.partitions[name] = sync.OnceValues(load)
}

// Partition returns the log at a path, or nil if the view has no readable log there.
func (v *View) Partition(dir string) *Partition {
	name, inside := strings.CutPrefix(key(dir)+"/", key(v.Root)+"/")
	load := v.partitions[path.Clean(name)]
	if !inside || load == nil {
		return nil
	}
	p, _ := load() // the file system reports the error
	return p
}

// Restore puts back the slashes that package filepath has removed from the view's paths in a text.
func (v *View) Restore(text string) string {
	root := strings.TrimRight(v.Root, "/")
	if root != key(root) {
		text = strings.ReplaceAll(text, key(root), root)
	}
	if cleaned := filepath.Clean(root); cleaned != key(root) { // on Windows
		withRest := regexp.MustCompile(regexp.QuoteMeta(cleaned) + `\S*`)
		text = withRest.ReplaceAllStringFunc(text, func(name string) string { return root + filepath.ToSlash(name[len(cleaned):]) })
	}
	return text
}

// TakeDamage returns a problem for each segment that was omitted, since the last call, because its
// manifest is damaged or contradicts its other objects.
func (v *View) TakeDamage() []seglog.Problem {
	damage := v.damage
	v.damage = nil
	return damage
}

// complete adds the list of tiered segments and the state file to p. The caller has added the other
// files, and has described the segments that are not tiered.
//
// Opening a log reads its whole active segment, unless that segment has indexes. So the log gets an empty
// active segment, and opens without a request.
func (v *View) complete(p *Partition, list *tier.List, state checkpoint.State) {
	p.View = v
	local := p.End
	if len(p.Segments) > 0 {
		local = p.Segments[0].BaseOffset
	}
	var tiered []seglog.SegmentInfo
	for s := range list.Between(p.Start, local) {
		offsets, times := s.Entries()
		tiered = append(tiered, seglog.SegmentInfo{
			BaseOffset: s.BaseOffset, NextOffset: s.Next, LastOffset: s.LastOffset, Size: s.Size, IndexEntries: offsets, TimeIndexEntries: times,
			MaxTimestamp: s.MaxTimestamp, Remote: true, Offloaded: true, Object: s.Key + tier.LogSuffix,
		})
	}
	p.Segments = append(tiered, p.Segments...)
	if len(tiered) > 0 {
		p.files[layout.TiersName] = nodeOf(list.Encode())
	}
	p.padded = p.files[layout.LogName(p.End)] == nil
	if p.padded {
		p.files[layout.LogName(p.End)] = nodeOf(nil)
	}
	state.LogStartOffset, state.RecoveryPoint, state.DurableEnd = max(p.Start, local), p.End, max(p.End, state.DurableEnd)
	if len(tiered) == 0 && state.HasLost(p.Start, local) {
		state.LogStartOffset = p.Start
	}
	state.Clean = &checkpoint.CleanClose{EndOffset: p.End, Segment: p.End}
	p.files[layout.SeglogStateName] = nodeOf(checkpoint.AppendState(nil, state))
}
