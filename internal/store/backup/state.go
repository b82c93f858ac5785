package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
)

var (
	// ErrInvalid means that a store holds no backup, a damaged backup, or the backup of another directory.
	ErrInvalid = errors.New("not a usable backup")
	// ErrTakenOver means that another writer has claimed the store.
	ErrTakenOver = errors.New("another writer has taken the store over")
	// ErrNoPoint means that a history has no point to restore at the given time.
	ErrNoPoint = errors.New("nothing to restore")
)

// DamageError reports an object that is missing or has the wrong content. It matches ErrInvalid.
type DamageError struct {
	Object string // its key
	Err    error
}

func (e *DamageError) Error() string   { return fmt.Sprintf("object %s: %v", e.Object, e.Err) }
func (e *DamageError) Unwrap() []error { return []error{ErrInvalid, e.Err} }

// Extent is a range of bytes in an object.
type Extent struct {
	Object string `json:"object,omitempty"` // the key; in a stored entry, "" means that entry's payload
	At     int64  `json:"at"`
	Size   int64  `json:"size"`
	CRC    uint32 `json:"crc"`
	Of     int64  `json:"of,omitempty"` // the object's total size, not counting a header

	sha256 string // replaces CRC in a backup of version 1
}

// maxExtent bounds the bytes that one checksum covers.
const maxExtent = 4 << 20

func sizeOf(extents []Extent) (size int64) {
	for _, e := range extents {
		size += e.Size
	}
	return size
}

// Stamp is a file's modification time and a partial checksum. It lets a writer recognize an unchanged local
// file without reading the whole file, unless the log has recorded a rewrite.
type Stamp struct {
	Modified int64 `json:"modified"` // nanoseconds since the epoch
	// Edges has the checksums of the first and the last edgeBytes of the file. It is empty while the
	// file is still being written.
	Edges string `json:"edges,omitempty"`
}

// File describes a file, whose content is the concatenation of its extents. No element of Extents is
// ever overwritten, so copies of a File can share the slice.
type File struct {
	Stamp
	Size    int64    `json:"size"`
	Extents []Extent `json:"extents,omitempty"`
}

// Log is what a restore needs to know of a log besides its files. Start and End are the log start offset and
// the log end offset. Fields that also exist in checkpoint.State are documented there.
type Log struct {
	Start         int64                 `json:"start"`
	End           int64                 `json:"end"`
	HighWatermark int64                 `json:"high_watermark"`
	RecoveryPoint int64                 `json:"recovery_point,omitempty"`
	FirstDirty    int64                 `json:"first_dirty,omitempty"`
	Expired       int64                 `json:"expired,omitempty"`
	ExpiredByCut  int64                 `json:"expired_by_cut,omitempty"`
	TimedAbove    int64                 `json:"timed_above,omitempty"`
	KnownGaps     int64                 `json:"known_gaps,omitempty"`
	Joined        int64                 `json:"joined,omitempty"`
	Packed        int64                 `json:"packed,omitempty"`
	Producers     bool                  `json:"producers,omitempty"`
	LeaderEpoch   int32                 `json:"leader_epoch,omitempty"`
	Epochs        checkpoint.EpochOwner `json:"epochs,omitempty"`
	EpochMarks    checkpoint.EpochMarks `json:"epoch_marks,omitzero"`
	Compaction    checkpoint.Compaction `json:"compaction,omitzero"`
	// LocalStart is 0, or the offset below which the records are only in remote segments.
	LocalStart int64 `json:"local_start,omitempty"`
	// Truncations is checkpoint.State.Truncations.
	Truncations int64 `json:"truncations,omitempty"`
	// Erasures is checkpoint.State.Erasures, rounded up to an even number.
	Erasures int64 `json:"erasures,omitempty"`
	// ExactErasures is that number as it is, so it changes again when an erasure ends. Version 0.8.0 does not write it.
	ExactErasures int64 `json:"exact_erasures,omitempty"`
	// Manifest is the id of the log's manifest, and Change is the number of its last change that the files reflect.
	Manifest int64 `json:"manifest,omitempty"`
	Change   int64 `json:"change,omitempty"`
	// Lineage is that of the manifest. An entry omits it if neither it nor Manifest has changed. See ForCopy.
	Lineage manifest.Lineage `json:"lineage,omitempty"`
	// Unsynced is how many of the last offsets were neither on the local disk nor acknowledged as durable.
	Unsynced int64 `json:"unsynced,omitempty"`
	// Damaged says that a one-time backup has found a damaged batch in a segment.
	Damaged bool `json:"damaged,omitempty"`
	// Lost is zero unless the log was backed up with a loss that no repair had accepted.
	Lost Loss `json:"lost,omitzero"`
}

// Loss describes the records that a log should have, and lacks.
type Loss struct {
	// The offsets [From, To) include all lost ones below the log end. From is below Log.Start if first segments are lost.
	From int64 `json:"from,omitempty"`
	To   int64 `json:"to,omitempty"`
	// End is 0, or an offset above Log.End that the log may have reached.
	End int64 `json:"end,omitempty"`
}

// RequiredStart returns the log start offset from before any loss.
func (l *Log) RequiredStart() int64 {
	if l.Lost.To > 0 {
		return min(l.Start, l.Lost.From)
	}
	return l.Start
}

// Incomplete returns the sorted paths of the logs that were backed up with a loss.
func (s *State) Incomplete() (dirs []string) {
	for dir, f := range s.Folders {
		if f.Log != nil && f.Log.Lost != (Loss{}) {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs
}

// mayLackErasure reports whether version 0.8.0 has shipped the log after an erasure. It knew a segment by its Stamp
// alone, so the stored segment may be the one from before the erasure.
func (l *Log) mayLackErasure() bool { return l.Erasures != 0 && l.ExactErasures == 0 }

// Point identifies this state in the log's manifest.
func (l *Log) Point() manifest.Point {
	return manifest.Point{ID: l.Manifest, Number: l.Change, Truncations: l.Truncations, End: l.End, Unsynced: l.Unsynced}
}

// ForCopy returns the lineage for a copy of the log, also if a release before 0.11.0 has stored it.
func (l *Log) ForCopy() manifest.Lineage { return cmp.Or(l.Lineage, manifest.LineageOf(l.Manifest)) }

// after returns l as an entry has it, if the state before that entry has `was`.
func (l Log) after(was *Log) *Log {
	if was.Manifest == l.Manifest && was.Lineage == l.Lineage {
		l.Lineage = ""
	}
	return &l
}

// State returns the content of seglog.state for a restored log.
func (l *Log) State() checkpoint.State {
	return checkpoint.State{
		LogStartOffset: max(l.RequiredStart(), l.LocalStart), RecoveryPoint: l.RecoveryPoint, DurableEnd: max(l.RecoveryPoint, l.Lost.End), Producers: l.Producers,
		FirstDirty: l.FirstDirty, KnownGaps: l.KnownGaps, Joined: l.Joined, Packed: l.Packed, Truncations: l.Truncations,
		Compaction: l.Compaction, Epochs: l.Epochs, Marks: l.EpochMarks, Erasures: l.Erasures, Expired: l.Expired,
		ExpiredByCut: l.ExpiredByCut, TimedAbove: l.TimedAbove, LostFrom: l.Lost.From, LostTo: l.Lost.To,
	}
}

// Folder is one directory: either the top directory, whose path is ".", or a direct subdirectory.
type Folder struct {
	Log   *Log            `json:"log,omitempty"` // nil unless the folder is a log
	Files map[string]File `json:"files"`
	// Remote has the tiered segments in order. Those that are not offloaded are also in Files. The
	// slice is never modified, so copies of a Folder can share it.
	Remote []*tier.Segment `json:"remote,omitempty"`
}

// Claim describes a writer of the history. It is stored in the writer's first entry.
type Claim struct {
	// Owner is a random id. The directory that has this id in its file seglog.remote may continue the
	// history.
	//
	// Owner is empty if the history has only one-time backups (see Mode). A directory may continue such a
	// history if its path equals Claim.Source and its identity equals Claim.Identity.
	Owner     string    `json:"owner,omitempty"`
	Source    string    `json:"source"`             // the path of the directory
	Identity  string    `json:"identity,omitempty"` // the directory's cluster and node, if known
	Directory bool      `json:"directory"`          // true for a log directory, false for a single log
	Time      time.Time `json:"time"`
	// LeaderEpoch is the directory's epoch floor: the lowest leader epoch that it gives to new batches. It is
	// 0 if the directory was never restored.
	LeaderEpoch int32 `json:"leader_epoch,omitempty"`
	// Async says that the directory acknowledges writes before the store has them.
	Async bool `json:"async,omitempty"`
	// WindowMillis is the most recent Config.Window that was set explicitly, for this writer or an earlier
	// writer. It is 0 if no writer has had an explicit window.
	WindowMillis int64 `json:"window_ms,omitempty"`
	// Earlier is true if the user restored the directory to a chosen time, and the directory continues the
	// history from that time. Until the writer ships its first point after the restore, the state still
	// describes the files from before the restore, and this flag stays set in State.Claim. That first point
	// removes from the state everything that the restored directory lacks.
	Earlier bool `json:"earlier,omitempty"`
	// Ahead says that the directory may have acknowledged writes that the store lacks; see Position.Unlinked. It
	// stays set in State.Claim until the next point.
	Ahead bool `json:"ahead,omitempty"`
	// HeartbeatMillis is the time between two heartbeats of the writer, or 0 if it sends none. Entry is then the
	// number of the claim, which the keys of the heartbeats contain.
	HeartbeatMillis int64 `json:"heartbeat_ms,omitempty"`
	Entry           int64 `json:"entry,omitempty"`
}

// Gap is a range of offsets that retention removed before it was shipped.
type Gap struct {
	Log  string    `json:"log"`
	From int64     `json:"from"`
	To   int64     `json:"to"`
	Time time.Time `json:"time"` // the time of the first point after the gap
}

// maxGaps is how many of the newest gaps a state lists.
const maxGaps = 1000

// State is the result of applying the entries up to Seq. A snapshot holds one State.
type State struct {
	History   string    `json:"history"` // a random id; empty if there is no entry
	Seq       int64     `json:"seq"`
	Written   time.Time `json:"written"`       // the time of the entry Seq
	Time      time.Time `json:"time,omitzero"` // the time of the last point; zero if there is none
	Claim     Claim     `json:"claim"`
	Freshness int64     `json:"mark,omitempty"`   // the highest tie.Freshness that Claim.Owner has written
	Closed    bool      `json:"closed,omitempty"` // the entry Seq is its writer's last entry
	Held      bool      `json:"held,omitempty"`   // that entry also keeps standbys from taking over
	// Fences has the entry numbers of the claims that displaced a writer which may still be running. The
	// displaced writer will try to create its next entry under the number of such a claim. If the claim's
	// entry were gone, that write would succeed. The clean-up therefore never removes these entries.
	Fences  []int64            `json:"fences,omitempty"`
	Folders map[string]*Folder `json:"folders"`
	// Staged has, by path, the files that were uploaded for the next point. No point uses them yet.
	Staged map[string]File `json:"staged,omitempty"`
	Gaps   []Gap           `json:"gaps,omitempty"`
	// LeftOut has the logs that the last point could not ship. The state keeps any older version of these
	// logs.
	LeftOut []string `json:"left_out,omitempty"`
	// Acknowledged has the logs in LeftOut whose acknowledged records are all in the store.
	Acknowledged []string `json:"acknowledged,omitempty"`
	// Terms has the terms of earlier writers that the state includes. It is complete from the entry TermsFrom on.
	// A snapshot of seglog 0.5.0 has neither.
	Terms     []Term `json:"terms,omitempty"`
	TermsFrom int64  `json:"terms_from,omitempty"`
	// UploadsFrom matters only in a snapshot. It keeps the clean-up from removing an object that is uploaded
	// but not yet used by any entry. When the upload of a pack or segment object starts, the writer puts the
	// next entry's number into the object's key. If that number is >= UploadsFrom, a later entry may still use
	// the object. If the number is lower, a later entry may use the object only if the snapshot also uses the
	// object.
	UploadsFrom int64 `json:"uploads_from,omitempty"`
	// Revived is the number of the last entry that has Revives set; see entry.Revives.
	Revived int64 `json:"revived,omitempty"`
	// Erased is the number of the last entry that has changed the ExactErasures of a log; see purge.go.
	Erased int64 `json:"erased,omitempty"`
	// LeaderEpoch is the highest leader epoch that any claim or log of the history has had.
	LeaderEpoch int32 `json:"leader_epoch,omitempty"`
	// Async says that the last point may lack acknowledged writes. It is true if the writer of that point, or
	// a later writer, has Claim.Async set.
	Async bool `json:"async,omitempty"`

	salvaged bool // an entry is lost or damaged, and no later snapshot exists yet; see salvage.go
	version1 bool // read from the manifest of a backup of version 1
}

// entry is the header of one object in the chain.
type entry struct {
	History   string    `json:"history"`
	Seq       int64     `json:"seq"`
	Writer    string    `json:"writer"` // random for each claim
	ID        string    `json:"id"`     // random; lets a writer recognize its own earlier attempt
	Time      time.Time `json:"time"`
	Claim     *Claim    `json:"claim,omitempty"`
	Freshness int64     `json:"mark,omitempty"` // see tie.Freshness
	// Point says that the state after this entry is the directory as it was at Time.
	Point   bool            `json:"point,omitempty"`
	Closes  bool            `json:"closes,omitempty"`
	Holds   bool            `json:"holds,omitempty"` // see State.Held
	Changes []change        `json:"changes,omitempty"`
	Staged  map[string]File `json:"staged,omitempty"`
	Gaps    []Gap           `json:"gaps,omitempty"`
	LeftOut []string        `json:"left_out,omitempty"` // see State.LeftOut
	// Revives is true if the entry adds remote segments that were uploaded in the past, but that the previous
	// point does not use. That happens when a writer continues from a restore to an earlier point.
	Revives bool `json:"revives,omitempty"`
	// Includes says that the point has the changes of that term, although the store may have lost its entries.
	Includes *Term `json:"includes,omitempty"`
}

// change is what an entry does to one folder.
type change struct {
	Path    string   `json:"path"`
	Deleted bool     `json:"deleted,omitempty"`
	Log     *Log     `json:"log,omitempty"`
	Removed []string `json:"removed,omitempty"`
	Splices []splice `json:"splices,omitempty"`
	// Untiered has the base offsets of the remote segments to remove, in order. Tiered has the remote
	// segments to add after that removal.
	Untiered []int64         `json:"untiered,omitempty"`
	Tiered   []*tier.Segment `json:"tiered,omitempty"`
}

// splice replaces the bytes [From, To) of a file, and creates the file if needed. From and To must be
// boundaries of extents.
type splice struct {
	Name    string   `json:"name"`
	From    int64    `json:"from"`
	To      int64    `json:"to"`
	Extents []Extent `json:"extents,omitempty"`
	Stamp   Stamp    `json:"stamp"`
}

func newState() *State { return &State{Folders: map[string]*Folder{}} }

// apply applies the next entry to the state. After an error the state is unusable.
func (s *State) apply(e *entry) error {
	switch {
	case e.Seq != s.Seq+1:
		return fmt.Errorf("it has the number %d", e.Seq)
	case s.History != "" && e.History != s.History:
		return errors.New("it belongs to another history")
	case s.History == "" && (e.Claim == nil || !isHistory(e.History)):
		return errors.New("it does not begin a history")
	}
	if s.TermsFrom == 0 {
		s.TermsFrom = e.Seq
	}
	if e.Includes != nil {
		s.addTerm(*e.Includes)
	}
	if e.Claim != nil {
		if s.History != "" && !s.Closed {
			s.Fences = append(s.Fences, e.Seq)
		}
		if e.Claim.Owner != s.Claim.Owner {
			s.Freshness = 0
			s.addTerm(Term{s.Claim.Owner, s.Seq})
		}
		s.Claim = *e.Claim
		s.LeaderEpoch = max(s.LeaderEpoch, s.Claim.LeaderEpoch)
		s.Async = s.Async || s.Claim.Async
	}
	s.Freshness = max(s.Freshness, e.Freshness)
	s.History, s.Seq, s.Written, s.Closed, s.Held = e.History, e.Seq, e.Time, e.Closes, e.Holds
	if e.Revives {
		s.Revived = e.Seq
	}
	if e.Point {
		s.noteLeftOut(e.LeftOut)
		s.Time, s.Staged, s.Async = e.Time, nil, s.Claim.Async
		s.Claim.Earlier, s.Claim.Ahead = false, false
	}
	for name, f := range e.Staged {
		if err := f.check(); err != nil {
			return err
		}
		if s.Staged == nil {
			s.Staged = map[string]File{}
		}
		s.Staged[name] = f
	}
	s.Gaps = append(s.Gaps, e.Gaps...)
	s.Gaps = s.Gaps[max(0, len(s.Gaps)-maxGaps):]
	for _, c := range e.Changes {
		if err := s.change(c); err != nil {
			return fmt.Errorf("%.300q: %w", c.Path, err)
		}
	}
	return nil
}

func (s *State) change(c change) error {
	if c.Path != "." && !isName(c.Path) {
		return errors.New("invalid path")
	}
	if c.Deleted {
		delete(s.Folders, c.Path)
		return nil
	}
	folder := s.Folders[c.Path]
	if folder == nil {
		folder = &Folder{Files: map[string]File{}}
		s.Folders[c.Path] = folder
	}
	if c.Log != nil {
		if folder.Log != nil && folder.Log.ExactErasures != c.Log.ExactErasures {
			s.Erased = s.Seq
		}
		log := *c.Log
		if folder.Log != nil && folder.Log.Manifest == log.Manifest {
			log.Lineage = cmp.Or(log.Lineage, folder.Log.Lineage)
		}
		folder.Log = &log
		s.LeaderEpoch = max(s.LeaderEpoch, c.Log.LeaderEpoch)
	}
	for _, name := range c.Removed {
		delete(folder.Files, name)
	}
	for _, sp := range c.Splices {
		f, err := folder.Files[sp.Name].with(sp)
		if err != nil {
			return fmt.Errorf("%.300q: %w", sp.Name, err)
		}
		folder.Files[sp.Name] = f
	}
	return folder.changeRemote(c)
}

func (f File) with(sp splice) (File, error) {
	added := File{Size: sizeOf(sp.Extents), Extents: sp.Extents}
	if err := added.check(); err != nil || !isName(sp.Name) {
		return f, errors.Join(errors.New("invalid file"), err)
	}
	if sp.From == f.Size && sp.To == f.Size {
		return File{sp.Stamp, f.Size + added.Size, append(f.Extents, sp.Extents...)}, nil
	}
	from, to := f.boundary(sp.From), f.boundary(sp.To)
	if from < 0 || to < from {
		return f, fmt.Errorf("the bytes %d to %d are not whole extents", sp.From, sp.To)
	}
	return File{sp.Stamp, f.Size - (sp.To - sp.From) + added.Size, slices.Concat(f.Extents[:from], sp.Extents, f.Extents[to:])}, nil
}

// boundary returns the number of extents before a position, or -1 if the position is not a boundary of
// extents.
func (f File) boundary(position int64) int {
	for i, e := range f.Extents {
		if position == 0 {
			return i
		}
		position -= e.Size
	}
	if position != 0 {
		return -1
	}
	return len(f.Extents)
}

func (f File) check() error {
	for _, e := range f.Extents {
		if e.Size <= 0 || e.Size > maxExtent || e.At < 0 || e.At > 1<<40 || !fs.ValidPath(e.Object) {
			return fmt.Errorf("invalid extent in %.300q", e.Object)
		}
	}
	if sizeOf(f.Extents) != f.Size {
		return errors.New("the extents of a file do not add up to its size")
	}
	return nil
}

// check validates a state that was read from a snapshot.
func (s *State) check() error {
	if !isHistory(s.History) || s.Folders == nil {
		return errors.New("it holds no state")
	}
	for dir, folder := range s.Folders {
		if dir != "." && !isName(dir) || folder == nil || folder.Files == nil {
			return fmt.Errorf("invalid folder %.300q", dir)
		}
		if err := tier.CheckAll(folder.Remote); err != nil {
			return err
		}
		for name := range folder.Files {
			if !isName(name) {
				return fmt.Errorf("invalid file %.300q", name)
			}
		}
	}
	for name, f := range s.files {
		if err := f.check(); err != nil {
			return fmt.Errorf("%.300q: %w", name, err)
		}
	}
	return nil
}

// isName reports whether name is a single path element, which cannot lead out of its directory.
func isName(name string) bool {
	return name != "." && filepath.IsLocal(name) && filepath.Base(name) == name && !strings.Contains(name, "/")
}

// files yields every file with its path, including the staged files.
func (s *State) files(yield func(string, File) bool) {
	for dir, folder := range s.Folders {
		for name, f := range folder.Files {
			if !yield(path.Join(dir, name), f) {
				return
			}
		}
	}
	maps.All(s.Staged)(yield)
}

func (s *State) file(dir, name string) (File, bool) {
	if folder := s.Folders[dir]; folder != nil {
		f, ok := folder.Files[name]
		return f, ok
	}
	return File{}, false
}

// Bytes is the size of all files.
func (s *State) Bytes() (size int64) {
	for _, folder := range s.Folders {
		for _, f := range folder.Files {
			size += f.Size
		}
	}
	return size
}

// clone returns a copy of s. Applying further entries to s does not change the copy.
func (s *State) clone() *State {
	c := *s
	c.Staged, c.Folders = maps.Clone(s.Staged), make(map[string]*Folder, len(s.Folders))
	for dir, folder := range s.Folders {
		c.Folders[dir] = &Folder{Log: folder.Log, Files: maps.Clone(folder.Files), Remote: folder.Remote}
	}
	return &c
}
