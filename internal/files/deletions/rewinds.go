package deletions

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Rewind is an entry of docs/reference/format/rewound.md: the log, or without one the directory, may have lost records.
type Rewind struct {
	Log       string
	End       int64
	Epoch     int32
	Opened    bool
	Done      []string
	ID        int64 `json:",omitempty"`
	Time      int64 `json:",omitempty"`
	Truncated bool  `json:",omitempty"`
}

// ThisLog is the Log of a rewind in a log's own directory that no log directory has yet.
const ThisLog = "."

// ErrRewindsDamaged says that the file of rewinds cannot be parsed.
var ErrRewindsDamaged = errors.New("damaged, or not at " + header)

// NewRewind returns a rewind to the offset `end` that happens now.
func NewRewind(end int64) Rewind {
	return Rewind{Log: ThisLog, End: end, ID: 1 + rand.Int64N(1<<53), Time: time.Now().UnixMilli()}
}

// Is reports whether r and other are the same event.
func (r Rewind) Is(other Rewind) bool {
	return r.Log == other.Log && r.Epoch == other.Epoch && r.ID == other.ID
}

// RewindsPath returns the path of the file of rewinds in a log directory, or in a log's directory.
func RewindsPath(dir string) string { return filepath.Join(dir, layout.RewoundName) }

// ReadRewinds returns the rewinds of a directory.
func ReadRewinds(fsys vfs.FS, dir string) (all []Rewind, _ error) {
	data, err := vfs.ReadFile(fsys, RewindsPath(dir), 1<<30)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case len(data) == 0:
		return []Rewind{{}}, nil
	}
	if list, ok := strings.CutPrefix(string(data), header+"\n"); !ok || json.Unmarshal([]byte(list), &all) != nil {
		return nil, fmt.Errorf("%s is %w; empty it to go on, and check the offsets of all groups", RewindsPath(dir), ErrRewindsDamaged)
	}
	return all, nil
}

// WriteRewinds durably replaces the rewinds of a directory. For a log directory, use ChangeRewinds.
func WriteRewinds(fsys vfs.FS, dir string, all []Rewind) error {
	switch {
	case len(all) == 0:
		return vfs.RemoveDurably(fsys, RewindsPath(dir))
	case len(all) == 1 && all[0].Log == "":
		return vfs.WriteFileAtomic(fsys, RewindsPath(dir), nil)
	}
	data, _ := json.Marshal(all) // cannot fail for this type
	return vfs.WriteFileAtomic(fsys, RewindsPath(dir), fmt.Appendf(nil, "%s\n%s\n", header, data))
}

var rewinding sync.Mutex // a repair changes the file while its Dir is open

// ChangeRewinds durably replaces the rewinds of a directory with the result of edit, and returns that.
func ChangeRewinds(fsys vfs.FS, dir string, edit func([]Rewind) []Rewind) ([]Rewind, error) {
	rewinding.Lock()
	defer rewinding.Unlock()
	all, err := ReadRewinds(fsys, dir)
	if err != nil {
		return nil, err
	}
	before := fmt.Sprint(all)
	all = edit(all)
	if fmt.Sprint(all) == before {
		return all, nil
	}
	return all, WriteRewinds(fsys, dir, all)
}

// AddRewinds adds the rewinds that a directory does not have yet.
func AddRewinds(fsys vfs.FS, dir string, added ...Rewind) error {
	_, err := ChangeRewinds(fsys, dir, func(all []Rewind) []Rewind {
		for _, r := range added {
			if !slices.ContainsFunc(all, r.Is) {
				all = append(all, r)
			}
		}
		return all
	})
	return err
}
