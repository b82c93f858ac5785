// Package catalog shows the partitions of a Dir as Kafka's topics: each with an id and a
// number of partitions, created and deleted as a whole.
package catalog

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/serverfile"
)

// Topic describes a topic at one moment. Its exported fields never change.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions int32

	last    int32        // the highest partition that the Dir has; later ones are lost
	serial  int64        // of that partition
	checked atomic.Int64 // 1 + a revision of the Dir that had this topic; 0: none is known
}

// Catalog is safe for concurrent use. The Dir stays the truth: the program that owns it
// may create and delete partitions beside the server.
type Catalog struct {
	// TopicLimit and PartitionLimit bound Create and Extend. Set them before serving.
	TopicLimit, PartitionLimit int

	dir *seglog.Dir

	changing sync.Mutex       // held while a topic is created, extended, configured or deleted
	state    serverfile.State // guarded by changing

	scanning sync.Mutex
	hidden   string // the topic that is half made or half deleted; guarded by scanning
	revision int64  // of the Dir that view shows; guarded by scanning
	view     atomic.Pointer[view]
}

// outdated is a revision that no Dir has.
const outdated = -1

// New lists the topics. It changes nothing.
func New(dir *seglog.Dir) *Catalog {
	c := &Catalog{dir: dir, revision: outdated}
	c.scan()
	return c
}

// Prepare reads the state of the last server, and removes a topic that a crash left half made or half deleted. A server
// calls it before any change.
func (c *Catalog) Prepare() error {
	c.changing.Lock()
	defer c.changing.Unlock()
	if err := c.load(); err != nil {
		return err
	}
	if u := c.state.Unfinished; u.Topic != "" && slices.ContainsFunc(c.partitionsOf(u.Topic), c.usedSinceCrash) {
		return c.mark(serverfile.Unfinished{})
	}
	return c.removeUnfinished()
}

// All returns the topics, sorted by name.
func (c *Catalog) All() []*Topic { return c.scan().all() }

// Named returns a topic, or nil.
func (c *Catalog) Named(name string) *Topic {
	t := c.view.Load().named(name)
	if t == nil && c.serial(name, 0) == 0 || t != nil && c.current(t) {
		return t
	}
	return c.scan().named(name)
}

// WithID returns a topic, or nil.
func (c *Catalog) WithID(id [16]byte) *Topic {
	if t := c.view.Load().withID(id); t == nil || c.current(t) {
		return t
	}
	return c.scan().withID(id)
}

// current reports whether the Dir has t as it is. It looks once for each revision. It is false for a topic whose last
// partitions are lost, because only a scan notices their deletion.
func (c *Catalog) current(t *Topic) bool {
	revision := c.dir.Hooks().Revision() + 1
	if t.checked.Load() == revision {
		return true
	}
	if t.last+1 < t.Partitions || c.serial(t.Name, t.last) != t.serial || c.serial(t.Name, t.Partitions) != 0 {
		return false
	}
	t.checked.Store(revision)
	return true
}

func (c *Catalog) serial(name string, n int32) int64 { return c.dir.Incarnation(name, n).Serial }

// Twin returns another topic whose name differs only in '.' and '_', or "".
func (c *Catalog) Twin(name string) string {
	c.changing.Lock() // a half made topic would cause a scan
	defer c.changing.Unlock()
	return c.scan().twin(name)
}

// scan lists the Dir's partitions again if they have changed.
func (c *Catalog) scan() *view {
	c.scanning.Lock()
	defer c.scanning.Unlock()
	if now := c.dir.Hooks().Revision(); now != c.revision {
		c.revision = now
		c.view.Store(newView(c.list()))
	}
	return c.view.Load()
}

func (c *Catalog) list() (topics []*Topic) {
	var t *Topic
	for _, p := range c.dir.Partitions() {
		in := c.dir.Incarnation(p.Topic, p.Partition)
		if p.Topic == c.hidden || p.Partition >= MaxPartitions || in.Serial == 0 {
			continue
		}
		if t == nil || t.Name != p.Topic {
			t = &Topic{Name: p.Topic}
			topics = append(topics, t)
		}
		t.ID, t.last, t.serial = cmp.Or(t.ID, in.TopicID), p.Partition, in.Serial
	}
	// Clients must see a lost partition as offline. Otherwise producers move keys, and consumers do not notice the loss.
	counts := c.dir.PartitionCounts()
	for _, t := range topics {
		t.Partitions = t.last + 1
		// A partition that was added since the listing is left to the next scan.
		if count := counts[t.Name]; count > t.Partitions && count <= MaxPartitions && c.isLost(t.Name, count-1) {
			t.Partitions = count
		}
	}
	return topics
}

// hide hides a topic from clients, and shows the one that was hidden before.
func (c *Catalog) hide(name string) {
	c.scanning.Lock()
	if v := c.view.Load(); c.hidden != "" || v != nil && v.named(name) != nil {
		c.revision = outdated
	}
	c.hidden = name
	c.scanning.Unlock()
	c.scan()
}

// show adds the hidden topic t to the view that Create began with. It lists all partitions
// only if somebody else has changed or listed them meanwhile.
func (c *Catalog) show(t *Topic, began *view) {
	c.scanning.Lock()
	c.hidden = ""
	c.revision += int64(t.Partitions)
	if c.view.Load() == began && c.revision == c.dir.Hooks().Revision() {
		began.add(t)
	} else {
		c.revision = outdated
	}
	c.scanning.Unlock()
	c.scan()
}

// Log returns a partition of t, which may be nil. The error is seglog.ErrNoPartition if
// there is none.
func (c *Catalog) Log(t *Topic, n int32) (*seglog.Log, error) {
	if t == nil || n < 0 || n >= t.Partitions {
		return nil, seglog.ErrNoPartition
	}
	log, err := c.dir.Hooks().Partition(t.Name, n)
	if err == nil && c.current(t) {
		return log, nil
	}
	if err != nil && c.Unused(t, n) {
		id := c.dir.Incarnation(t.Name, t.last).TopicID
		log, err = c.dir.Hooks().CreatePartition(t.Name, n, &seglog.CreateOptions{TopicID: id})
		if errors.Is(err, seglog.ErrPartitionExists) {
			return c.dir.Hooks().Partition(t.Name, n)
		}
	}
	if c.serial(t.Name, t.last) != t.serial {
		return nil, seglog.ErrNoPartition // the log may belong to a new topic of this name
	}
	return log, err
}

// Unused reports a partition of an internal topic that its coordinator has not yet made.
func (c *Catalog) Unused(t *Topic, n int32) bool {
	return Internal(t.Name) && c.serial(t.Name, n) == 0 && !c.isLost(t.Name, n)
}

func (c *Catalog) isLost(topic string, n int32) bool {
	_, err := c.dir.Hooks().Partition(topic, n)
	return errors.Is(err, partitionlist.ErrLost)
}

// Internal reports whether only a coordinator may write to the topic.
func Internal(name string) bool {
	return name == "__consumer_offsets" || name == "__transaction_state" || name == "__share_group_state"
}

// NewID returns a random id. Like Kafka's, its text never begins with a dash.
func NewID() (id [16]byte) {
	rand.Read(id[:])
	id[0] &= 0x7f
	return id
}
