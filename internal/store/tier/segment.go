package tier

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/seglog/seglog/segment"
)

// The suffixes of the keys of a segment's objects.
const (
	LogSuffix      = ".log"
	IndexesSuffix  = ".indexes"
	ManifestSuffix = ".rsm-manifest"
)

// The sections of the indexes object, in the order in which they are stored.
const (
	OffsetIndex = iota
	TimeIndex
	ProducerSnapshot // the producer state at the base offset of the next segment
	LeaderEpochs
	TxnIndex
	Sections
)

// Section is a range of the indexes object.
type Section struct {
	At   int32 `json:"at"`
	Size int32 `json:"size"`
}

// NoAborts is the AbortedFrom of a segment without ABORT markers.
const NoAborts = math.MaxInt64

// Segment describes a remote segment. It is the only data about the segment that stays in memory. A Segment
// is immutable.
type Segment struct {
	Key        string `json:"key"` // the key of its objects, without a suffix
	BaseOffset int64  `json:"base"`
	LastOffset int64  `json:"last"`
	Next       int64  `json:"next"` // the base offset of the segment that followed it
	Size       int64  `json:"size"` // of the .log file

	MaxTimestamp int64 `json:"max_timestamp"` // -1 if no record has a timestamp
	Modified     int64 `json:"modified"`      // the .log file's modification time, in milliseconds
	// AbortedFrom is at or below the first offset of every transaction in the segment's transaction index. A
	// reader that reads only offsets below AbortedFrom need not download that index.
	AbortedFrom int64 `json:"aborted_from"`

	Sections [Sections]Section `json:"sections"`
	LogCRC   uint32            `json:"log_crc"`
	IndexCRC uint32            `json:"indexes_crc"`

	// Foreign is true for a segment that Aiven's plugin has written. Such a segment has Kafka's own indexes,
	// and no LogCRC or IndexCRC.
	Foreign bool    `json:"foreign,omitempty"`
	Chunks  *Chunks `json:"chunks,omitempty"` // nil unless the plugin has compressed the .log object
}

// Chunks describes a .log object that consists of zstd frames. Each frame but the last decompresses to Size
// bytes of the original file. Frame i ends at position Ends[i] of the object.
type Chunks struct {
	Size int64   `json:"size"`
	Ends []int64 `json:"ends"`
}

// The largest sizes that Check accepts for an indexes object and for a chunk.
const (
	maxIndexes = 256 << 20
	maxChunk   = 1 << 30
)

// Base returns the base offset.
func (s *Segment) Base() int64 { return s.BaseOffset }

// IndexesSize returns the size of the indexes object.
func (s *Segment) IndexesSize() (size int64) {
	for _, x := range s.Sections {
		size = max(size, int64(x.At)+int64(x.Size))
	}
	return size
}

// Entries returns the numbers of entries in the offset index and the time index.
func (s *Segment) Entries() (offsets, times int) {
	return int(s.Sections[OffsetIndex].Size / offsetEntrySize), int(s.Sections[TimeIndex].Size / timeEntrySize)
}

// Check returns an error if s cannot describe a segment.
func (s *Segment) Check() error {
	switch {
	case s == nil || !fs.ValidPath(s.Key):
		return errors.New("a remote segment has an invalid key")
	case s.BaseOffset < 0 || s.LastOffset < s.BaseOffset || s.Next <= s.LastOffset:
		return fmt.Errorf("%.300q has invalid offsets", s.Key)
	case s.Size <= 0 || s.Size > segment.MaxBytes:
		return fmt.Errorf("%.300q has an invalid size", s.Key)
	case s.IndexesSize() > maxIndexes || slices.ContainsFunc(s.Sections[:], func(x Section) bool { return x.At < 0 || x.Size < 0 }):
		return fmt.Errorf("%.300q has invalid indexes", s.Key)
	}
	if c := s.Chunks; c != nil {
		if c.Size <= 0 || c.Size > maxChunk || int64(len(c.Ends)) != (s.Size+c.Size-1)/c.Size || c.Ends[0] <= 0 || !slices.IsSorted(c.Ends) {
			return fmt.Errorf("%.300q has invalid chunks", s.Key)
		}
	}
	return nil
}

// CheckAll is like Check, and also requires that the segments are in order and do not overlap.
func CheckAll(segments []*Segment) error {
	for i, s := range segments {
		if err := s.Check(); err != nil {
			return err
		}
		if i > 0 && s.BaseOffset < segments[i-1].Next {
			return fmt.Errorf("%.300q overlaps the previous segment", s.Key)
		}
	}
	return nil
}

// objectError reports an object that is missing, too short or otherwise unreadable. It holds a
// *segment.CorruptionError, but deliberately has no Unwrap method. If the error matched segment.ErrCorrupt, a
// scanner would treat it as a damaged batch. After the scanner has returned, the function Reported extracts
// the *segment.CorruptionError.
type objectError struct{ damage *segment.CorruptionError }

func (e objectError) Error() string { return e.damage.Error() }

func (s *Segment) damage(suffix string, position int64, cause error) error {
	return objectError{&segment.CorruptionError{File: s.Key + suffix, BaseOffset: s.BaseOffset, Position: position, FirstOffset: -1, LastOffset: -1, Err: cause}}
}

// Reported converts an error from reading a File into the error to give to the application. The error of an
// unreadable object becomes a *segment.CorruptionError whose File is the object's key. Any other error is
// returned unchanged.
func Reported(err error) error {
	var unreadable objectError
	if errors.As(err, &unreadable) {
		return unreadable.damage
	}
	return err
}

// ErrOffloaded refuses a change of records that are only in the remote store.
var ErrOffloaded = errors.New("offloaded segments cannot be changed")
