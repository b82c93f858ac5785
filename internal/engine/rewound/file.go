package rewound

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Rewind is an entry of the file seglog.rewound: the log, or without one the directory, may have lost records.
type Rewind struct {
	Log       string
	End       int64
	Epoch     int32
	Opened    bool
	Done      []string
	ID        int64     `json:",omitempty"`
	Time      int64     `json:",omitempty"`
	Truncated bool      `json:",omitempty"`
	Emptying  bool      `json:",omitempty"`
	Producers Producers `json:",omitempty"`

	Truncation int64 `json:",omitempty"`
}

const (
	header  = "version 1"
	maxFile = 1 << 30
)

// ThisLog is the Log of a rewind in a log's own directory that no log directory has yet.
const ThisLog = "."

// ErrDamaged says that the file of rewinds cannot be parsed.
var ErrDamaged = errors.New("damaged, or not at " + header)

// New returns a rewind to the offset `end` that happens now.
func New(end int64) Rewind {
	return Rewind{Log: ThisLog, End: end, ID: NewID(), Time: time.Now().UnixMilli()}
}

// NewID returns a random Rewind.ID.
func NewID() int64 { return 1 + rand.Int64N(1<<53) }

// Is reports whether r and other are the same event.
func (r Rewind) Is(other Rewind) bool {
	return r.Log == other.Log && r.Epoch == other.Epoch && r.ID == other.ID
}

// pathIn returns the path of the file of rewinds in a log directory, or in a log's directory.
func pathIn(dir string) string { return filepath.Join(dir, layout.RewoundName) }

// lastWritten saves parsing the file, which one truncation reads several times. Its entries are copied shallowly, so
// nobody may change the elements of their slices.
var lastWritten atomic.Pointer[content]

type content struct {
	data []byte
	all  []Rewind
}

// read returns the rewinds of a directory.
func read(fsys vfs.FS, dir string) (all []Rewind, _ error) {
	data, err := vfs.ReadFile(fsys, pathIn(dir), maxFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case len(data) == 0:
		return []Rewind{{}}, nil
	}
	if last := lastWritten.Load(); last != nil && bytes.Equal(last.data, data) {
		return slices.Clone(last.all), nil
	}
	if list, ok := strings.CutPrefix(string(data), header+"\n"); !ok || json.Unmarshal([]byte(list), &all) != nil {
		return nil, fmt.Errorf("%s is %w; run logtool repair --yes on its directory, or empty it, and check the offsets of all groups", pathIn(dir), ErrDamaged)
	}
	return all, nil
}

// write durably replaces the rewinds of a directory.
func write(fsys vfs.FS, dir string, all []Rewind) error {
	switch {
	case len(all) == 0:
		return vfs.RemoveDurably(fsys, pathIn(dir))
	case len(all) == 1 && all[0].Log == "":
		return vfs.WriteFileAtomic(fsys, pathIn(dir), nil)
	}
	data := encode(all)
	lastWritten.Store(&content{data, slices.Clone(all)})
	return vfs.WriteFileAtomic(fsys, pathIn(dir), data)
}

func encode(all []Rewind) []byte {
	list, _ := json.Marshal(all) // cannot fail for this type
	return fmt.Appendf(nil, "%s\n%s\n", header, list)
}

// update durably replaces the rewinds of a directory with the result of edit, and returns that.
func update(fsys vfs.FS, dir string, edit func([]Rewind) []Rewind) ([]Rewind, error) {
	all, err := read(fsys, dir)
	if err != nil {
		return nil, err
	}
	before := slices.Clone(all)
	all = edit(all)
	if reflect.DeepEqual(all, before) {
		return all, nil
	}
	return all, write(fsys, dir, all)
}
