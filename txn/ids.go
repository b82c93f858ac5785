package txn

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	idsFile   = "seglog.producer-ids"
	idsFormat = "version 1\nnext %d\n"
	idBlock   = 1000
	// firstID lies far above the ids of a Kafka cluster, which counts from 0.
	firstID = 1 << 48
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
	path string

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
	ids := &ProducerIDs{fsys: opts.FS, path: filepath.Join(dir.Path(), idsFile)}
	b, err := vfs.ReadFile(ids.fsys, ids.path, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return ids, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open producer ids: %w", err)
	}
	if _, err := fmt.Sscanf(string(b), idsFormat, &ids.end); err != nil || ids.end < firstID || ids.end > math.MaxInt64/2 {
		return nil, fmt.Errorf("open producer ids: %w: %s is damaged or of a newer version; if the clock is right, you can remove it",
			seglog.ErrCorrupt, ids.path)
	}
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
		if err := vfs.WriteFileAtomic(ids.fsys, ids.path, fmt.Appendf(nil, idsFormat, start+idBlock)); err != nil {
			return -1, fmt.Errorf("reserve producer ids: %w", err)
		}
		ids.next, ids.end = start, start+idBlock
	}
	ids.next++
	return ids.next - 1, nil
}
