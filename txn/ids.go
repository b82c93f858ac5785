package txn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	firstID = checkpoint.FirstProducerID
	idBlock = 1000
	// clockSlack is by how many milliseconds a burst of blocks may be ahead of the clock.
	clockSlack = 100
)

// ProducerIDs hands out producer ids, each one once. It reserves them on disk in blocks
// of 1,000. It is safe for concurrent use. A Dir must have only one: a Coordinator has its
// own.
//
// The ids never meet those of a broker that uses the directory before or afterwards. A
// block begins no lower than the time in microseconds, so ids also stay unique when
// partitions are copied to another directory without the file.
type ProducerIDs struct {
	fsys vfs.FS
	dir  string

	mu        sync.Mutex
	next, end int64 // what is left of the block
}

var errNoDir error = &seglog.OptionError{Field: "dir", Value: "nil", Want: "the result of seglog.OpenDir"}

// OpenProducerIDs reads which ids a directory has reserved. It writes nothing.
func OpenProducerIDs(dir *seglog.Dir) (*ProducerIDs, error) {
	if dir == nil {
		return nil, errNoDir
	}
	opts := dir.TopicOptions(Topic)
	if opts.ReadOnly {
		return nil, fmt.Errorf("open producer ids: %w", seglog.ErrReadOnly)
	}
	end, err := checkpoint.ReadProducerIDs(opts.FS, dir.Path())
	if errors.Is(err, checkpoint.ErrCorrupt) {
		return nil, fmt.Errorf("open producer ids: %w: %w", seglog.ErrCorrupt, err)
	} else if err != nil {
		return nil, fmt.Errorf("open producer ids: %w", err)
	}
	ids := &ProducerIDs{fsys: opts.FS, dir: dir.Path(), end: end}
	// While the clock is behind the file, blocks follow each other, and a directory that this one was
	// restored from has used the next ones.
	if ids.end > (time.Now().UnixMilli()+clockSlack)*idBlock {
		ids.end += (1<<20 + rand.Int64N(1<<24)) * idBlock
	}
	ids.next = ids.end
	return ids, nil
}

// Next returns a new producer id.
func (ids *ProducerIDs) Next() (int64, error) {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	if ids.next == ids.end {
		start := max(ids.end, firstID, time.Now().UnixMilli()*idBlock)
		if err := checkpoint.WriteProducerIDs(ids.fsys, ids.dir, start+idBlock); err != nil {
			return -1, fmt.Errorf("reserve producer ids: %w", err)
		}
		ids.next, ids.end = start, start+idBlock
	}
	ids.next++
	return ids.next - 1, nil
}
