package deletions

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// FileName is the name of the file that stores the List. The file exists only while there are
// committed offsets to remove.
const FileName = "seglog.deleted-partitions"

const (
	header     = "version 1"
	lineFormat = "%q %d %d %t" // topic, partition, time, note.certain; the Ends follow
)

// ErrDamaged says that the file has lines that cannot be read.
var ErrDamaged = errors.New("damaged list of deleted partitions")

// Partition names a partition.
type Partition struct {
	Topic string
	N     int32
}

// Forget removes the committed offsets of partitions. If the argument `until` is math.MaxInt64, it
// removes all of them. Otherwise `until` is the Time of the Moment that List.At returns, and Forget
// removes only the commits made before that moment.
type Forget func(topic string, partitions []int32, until int64) error

type note struct {
	at *Moment
	// certain means that the deletion definitely happened. It is set before the partition's name is
	// reused. If it is false and the partition still exists, the process crashed before the deletion.
	certain bool
}

// List records the deleted partitions of one log directory. It is safe for concurrent use.
type List struct {
	// Ends returns the log end offsets of __consumer_offsets, after they have become durable. Set
	// this field before the first call of Deleting or Creating.
	Ends func() Ends

	fsys vfs.FS
	path string
	// notes is copied on write under mu, so that At takes no lock and never waits for disk I/O.
	notes atomic.Pointer[map[Partition]note]

	mu     sync.Mutex
	forget *Forget
	// absent maps each partition that was recently deleted, and not recreated, to its deletion time.
	// A slow consumer may still commit offsets for such a partition. Creating reads the map without
	// holding mu.
	absent sync.Map
	swept  time.Time
}

// lateCommits is the minimum time for which a deleted partition is remembered.
const lateCommits = time.Hour

// New returns the list of a log directory. It is empty until Load.
func New(fsys vfs.FS, dir string) *List {
	l := &List{fsys: fsys, path: filepath.Join(dir, FileName)}
	l.notes.Store(&map[Partition]note{})
	return l
}

// Load reads the file. If it returns ErrDamaged, the readable lines have still been loaded.
func (l *List) Load(exists func(Partition) bool) error {
	b, err := vfs.ReadFile(l.fsys, l.path, 1<<30)
	if errors.Is(err, fs.ErrNotExist) {
		b, err = []byte(header), nil
	}
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if strings.TrimSpace(lines[0]) != header {
		return fmt.Errorf("%s: %w: it does not begin with %q", l.path, ErrDamaged, header)
	}
	notes := map[Partition]note{}
	var ends Ends
	for i, line := range lines[1:] {
		fields := append(strings.Fields(line), "", "", "", "", "") // topic names contain no spaces
		if fields[4] != sameEnds {
			ends = parseEnds(fields[4])
		}
		var p Partition
		n := note{at: &Moment{ends: ends}}
		if _, bad := fmt.Sscanf(line, lineFormat, &p.Topic, &p.N, &n.at.Time, &n.certain); bad != nil {
			err = fmt.Errorf("%s: %w: line %d: %v", l.path, ErrDamaged, i+2, bad)
		} else if n.certain || !exists(p) {
			notes[p] = n
		}
	}
	l.notes.Store(&notes)
	return err
}

// At returns the moment at which p was deleted, or nil if p has no offsets waiting to be removed.
func (l *List) At(p Partition) *Moment { return (*l.notes.Load())[p].at }

// Deleting records that partitions are about to be deleted. The caller must call Deleted for those that it
// then deletes, and the returned function `undo` for the others.
func (l *List) Deleting(topic string, partitions []int32) (undo func(kept []int32), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before, now := *l.notes.Load(), l.now()
	restore := func(p Partition) note { return before[p] }
	l.set(topic, partitions, func(p Partition) note { return note{now, before[p].certain} })
	// Deleting must work on a full disk, since it frees space. Creating saves the notes again.
	if err := l.save(); err != nil && !vfs.IsNoSpace(err) {
		l.set(topic, partitions, restore)
		return nil, err
	}
	return func(kept []int32) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.set(topic, kept, restore) // Load drops the saved notes, since the partitions exist
	}, nil
}

// Deleted removes the offsets of the partitions, if a store is attached.
func (l *List) Deleted(topic string, partitions []int32) error {
	if partitions = those(topic, partitions, l.noted); len(partitions) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range partitions {
		l.absent.Store(Partition{topic, n}, time.Now())
	}
	if l.forget == nil {
		return nil
	}
	l.sweep()
	return l.settle(topic, partitions, math.MaxInt64)
}

func (l *List) noted(p Partition) bool { return l.At(p) != nil }

// those returns the partitions for which the function `wanted` returns true.
func those(topic string, partitions []int32, wanted func(Partition) bool) []int32 {
	return slices.DeleteFunc(slices.Clone(partitions), func(n int32) bool { return !wanted(Partition{topic, n}) })
}

// sweep handles the partitions that were deleted more than lateCommits ago. It removes any offsets
// committed for them since the deletion, and then drops them from l.absent.
func (l *List) sweep() {
	if time.Since(l.swept) < lateCommits/60 {
		return
	}
	l.swept = time.Now()
	old := map[string][]int32{}
	for key, at := range l.absent.Range {
		if p := key.(Partition); time.Since(at.(time.Time)) > lateCommits {
			old[p.Topic] = append(old[p.Topic], p.N)
		}
	}
	for topic, partitions := range old {
		if l.settle(topic, partitions, math.MaxInt64) == nil {
			l.dropAbsent(topic, partitions)
		}
	}
}

func (l *List) dropAbsent(topic string, partitions []int32) {
	for _, n := range partitions {
		l.absent.Delete(Partition{topic, n})
	}
}

// Creating ensures that new partitions do not inherit the offsets of deleted partitions with the same
// names.
func (l *List) Creating(topic string, partitions []int32) error {
	// Do not lock yet, because that could deadlock: the offset store creates its own partitions while
	// l.forget, which runs under l.mu, waits for the store.
	partitions = those(topic, partitions, func(p Partition) bool {
		_, absent := l.absent.Load(p)
		return absent || l.noted(p)
	})
	if len(partitions) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forget == nil || l.settle(topic, partitions, math.MaxInt64) != nil {
		now := l.now()
		l.set(topic, partitions, func(Partition) note { return note{now, true} })
		if err := l.save(); err != nil {
			return err
		}
	}
	l.dropAbsent(topic, partitions)
	return nil
}

// Attach registers the offset store's Forget function, and calls it for each pending deletion.
func (l *List) Attach(forget Forget) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget = &forget
	type deletion struct {
		topic string
		until int64
	}
	pending := map[deletion][]int32{}
	for p, n := range *l.notes.Load() {
		d := deletion{p.Topic, math.MaxInt64}
		if n.certain { // keep later commits, because a broker may have served the new partition meanwhile
			d.until = n.at.Time
		}
		pending[d] = append(pending[d], p.N)
	}
	for d, partitions := range pending {
		err = errors.Join(err, l.settle(d.topic, partitions, d.until))
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.forget == &forget {
			l.forget = nil
		}
	}, err
}

// settle removes the offsets of the partitions, and then their notes.
func (l *List) settle(topic string, partitions []int32, until int64) error {
	if err := (*l.forget)(topic, partitions, until); err != nil {
		if len(partitions) > 1 {
			return fmt.Errorf("%d partitions of %s: %w", len(partitions), topic, err)
		}
		return fmt.Errorf("%s-%d: %w", topic, partitions[0], err)
	}
	if partitions = those(topic, partitions, l.noted); len(partitions) == 0 {
		return nil
	}
	l.set(topic, partitions, func(Partition) note { return note{} })
	return l.save()
}

// set replaces the notes of the partitions. The zero note removes a note.
func (l *List) set(topic string, partitions []int32, noteOf func(Partition) note) {
	notes := maps.Clone(*l.notes.Load())
	for _, n := range partitions {
		p := Partition{topic, n}
		if notes[p] = noteOf(p); notes[p].at == nil {
			delete(notes, p)
		}
	}
	l.notes.Store(&notes)
}

func (l *List) save() error {
	if notes := *l.notes.Load(); len(notes) > 0 {
		return vfs.WriteFileAtomic(l.fsys, l.path, format(notes))
	}
	return vfs.RemoveDurably(l.fsys, l.path)
}

func format(notes map[Partition]note) []byte {
	byName := func(a, b Partition) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.N, b.N)) }
	text := []byte(header)
	var before Ends
	for _, p := range slices.SortedFunc(maps.Keys(notes), byName) {
		n := notes[p]
		text = fmt.Appendf(text, "\n"+lineFormat, p.Topic, p.N, n.at.Time, n.certain)
		switch {
		case n.at.ends == nil:
		case maps.Equal(n.at.ends, before):
			text = append(text, " "+sameEnds...)
		default:
			text = append(text, " "+n.at.ends.String()...)
		}
		before = n.at.ends
	}
	return append(text, '\n')
}

func (l *List) now() *Moment { return &Moment{max(1, time.Now().UnixMilli()), l.Ends()} }
