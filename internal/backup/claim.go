package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// ties is the content of seglog.remote: the histories that a directory may continue, by id.
type ties struct {
	Version   int            `json:"version"`
	Histories map[string]tie `json:"histories"`
}

type tie struct {
	// Owners has the Claim.Owner of the directory's last claim, and of any later one that it has
	// begun. The store's newest claim must be among them.
	Owners []string `json:"owners,omitempty"`
	// Restored is set in a copy that has not claimed the store yet.
	Restored *restored `json:"restored,omitempty"`
}

type restored struct {
	Head    int64 `json:"head"`              // the newest entry at the time of the restore
	Earlier bool  `json:"earlier,omitempty"` // the user chose a point by its time
}

func readTies(fsys vfs.FS, dir string) (ties, error) {
	name := filepath.Join(dir, layout.RemoteStateName)
	data, err := vfs.ReadFile(fsys, name, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return ties{1, map[string]tie{}}, nil
	} else if err != nil {
		return ties{}, err
	}
	var t ties
	if err := json.Unmarshal(data, &t); err != nil || t.Version != 1 || t.Histories == nil {
		return t, fmt.Errorf("%w: %s is damaged, or not of version 1; restore the directory, or remove the file and use an empty store", ErrInvalid, name)
	}
	return t, nil
}

func (t ties) write(fsys vfs.FS, dir, history string, with tie) error {
	t.Histories[history] = with
	data, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, layout.RemoteStateName), append(data, '\n'))
}

// HasShipped reports whether a directory has claimed any store before.
func HasShipped(fsys vfs.FS, dir string) bool {
	t, _ := readTies(fsys, dir) // Claim reports the error
	for _, tie := range t.Histories {
		if len(tie.Owners) > 0 {
			return true
		}
	}
	return false
}

// identityOf names the cluster and node of a directory, if it has any. It tells apart the
// directories that several machines have at one path.
func identityOf(fsys vfs.FS, dir string) string {
	if m, err := checkpoint.ReadMetaProperties(fsys, filepath.Join(dir, layout.MetaPropertiesName)); err == nil {
		return fmt.Sprintf("cluster %s, node %d", m.ClusterID, m.NodeID)
	}
	var server struct {
		ClusterID string `json:"cluster_id"`
	}
	data, _ := vfs.ReadFile(fsys, filepath.Join(dir, layout.ServerStateName), 1<<20)
	if json.Unmarshal(data, &server) != nil || server.ClusterID == "" {
		return ""
	}
	return "cluster " + server.ClusterID
}

// Mode says who writes to a store, and so which histories it may continue.
type Mode int

const (
	// Continuous ships until it is closed, and ties the directory to the store in seglog.remote.
	Continuous Mode = iota
	// OnceOpen is a single backup by the process that has the directory open. It never continues a
	// continuous history, whose writer may be the same process.
	OnceOpen
	// OnceClosed is a single backup of a directory that nobody has open. It changes no local file.
	OnceClosed
	// takeOver ends the store's writer, on behalf of a directory that is or will be restored.
	takeOver
)

// Claim makes w the writer of the store, by adding an entry to the chain. It does nothing if w has
// claimed the store before.
func (w *Writer) Claim(ctx context.Context) error {
	return w.inTurn(ctx, func() error { return w.claim(ctx) })
}

func (w *Writer) claim(ctx context.Context) error {
	for probed := false; w.state == nil; probed = true {
		h, err := w.listHistory(ctx)
		if err != nil {
			return err
		}
		s, err := h.state(ctx, time.Time{})
		if err != nil {
			return err
		}
		t, err := w.admit(ctx, s)
		if err == nil && !probed {
			err = w.probe(ctx, s.Seq+1)
		}
		if err == nil {
			err = w.addClaim(ctx, s, t)
		}
		if err != nil && !errors.Is(err, remote.ErrExists) { // otherwise the chain has grown: read it again
			return err
		}
	}
	return nil
}

// addClaim writes the claim after the state s, and sets w.state if it counts.
func (w *Writer) addClaim(ctx context.Context, s *State, t ties) error {
	claim := w.newClaim()
	e := &entry{History: s.History, Seq: s.Seq + 1, Writer: w.id, ID: randomHex(8), Time: claim.Time, Claim: &claim}
	if s.History == "" {
		e.History = w.id
	}
	tied := w.Mode == Continuous || w.Mode == takeOver
	if claim.Owner = s.Claim.Owner; tied {
		claim.Owner = w.id
		// The file comes first, so that the directory recognizes its claim after a crash.
		next := t.Histories[e.History]
		if !slices.Contains(next.Owners, w.id) {
			next.Owners = append(next.Owners, w.id)
		}
		if err := t.write(w.FS, w.Source, e.History, next); err != nil {
			return err
		}
	}
	stored, err := w.createEntry(ctx, e, nil)
	if err != nil {
		return err
	}
	if stored != e {
		return remote.ErrExists
	}
	if err := s.apply(e); err != nil {
		return err
	}
	// If this process was paused for long, the number may have been free only because the
	// clean-up had removed its entry. Then there is a newer snapshot.
	h, err := w.listHistory(ctx)
	if err != nil {
		return err
	}
	if h.newest().seq > s.Seq {
		return remote.ErrExists
	}
	if tied {
		if err := t.write(w.FS, w.Source, e.History, tie{Owners: []string{w.id}}); err != nil {
			return err
		}
	}
	return w.begin(ctx, s, h)
}

func (w *Writer) newClaim() Claim {
	source := strings.ToValidUTF8(w.Source, "?") // as JSON keeps it
	return Claim{Source: source, Identity: identityOf(w.FS, w.Source), Directory: w.Directory, Time: time.Now().UTC()}
}

// admit returns an error unless the directory may continue the history whose newest state is s.
func (w *Writer) admit(ctx context.Context, s *State) (t ties, err error) {
	if w.Mode != OnceOpen {
		if t, err = readTies(w.FS, w.Source); err != nil {
			return t, err
		}
	}
	tie, related := t.Histories[s.History]
	if s.Time.IsZero() && len(s.Staged) == 0 && !related {
		return t, w.admitToEmpty(ctx, s.History != "")
	}
	last, ours := s.Claim, w.newClaim()
	switch copied := tie.Restored; {
	case last.Directory != w.Directory:
	case slices.Contains(tie.Owners, last.Owner), w.restoring:
		return t, nil
	case copied != nil && w.Mode != OnceClosed && (copied.Head == s.Seq || copied.Earlier && w.Mode == takeOver):
		return t, nil
	case copied != nil && w.Mode != OnceClosed && copied.Earlier:
		return t, fmt.Errorf("%w: the store has changed since this directory was restored; take the store over to go on from the earlier time", ErrTakenOver)
	case copied != nil && w.Mode != OnceClosed:
		return t, fmt.Errorf("%w: the store has changed since this directory was restored; restore it again, into an empty directory", ErrTakenOver)
	case related && copied == nil:
		return t, takenOverBy(last)
	case last.Owner == "" && last.Source == ours.Source && (last.Identity == "" || last.Identity == ours.Identity):
		if w.Mode != Continuous || w.hasLogsOf(s) {
			return t, nil
		}
	}
	return t, heldBy(last)
}

func takenOverBy(c Claim) error {
	return fmt.Errorf("%w: the directory %s claimed it at %s, so this directory is out of date", ErrTakenOver, c.Source, c.Time.Format(time.RFC3339))
}

// errForeign means that the store holds something that the directory must not continue.
var errForeign = fmt.Errorf("%w", ErrInvalid)

func heldBy(c Claim) error {
	return fmt.Errorf("%w: it holds the backup of %s, and this directory is not the one that wrote it; restore that backup, or choose another store",
		errForeign, strings.TrimSuffix(c.Source+" ("+c.Identity+")", " ()"))
}

// hasLogsOf reports whether the directory has every log of a state. One that has only the same
// path may have been emptied.
func (w *Writer) hasLogsOf(s *State) bool {
	for dir := range s.Folders {
		if _, err := w.FS.Stat(filepath.Join(w.Source, dir)); err != nil {
			return false
		}
	}
	return true
}

// admitToEmpty judges a store that has no point. It may hold a backup of version 1 of the same
// directory, and what a killed start has left. claimed says that a history has begun there.
func (w *Writer) admitToEmpty(ctx context.Context, claimed bool) error {
	old, err := w.readVersion1(ctx)
	if err != nil && err != errEmpty {
		return err
	}
	if old != nil && (old.Claim.Source != w.newClaim().Source || w.Mode == Continuous && !w.hasLogsOf(old)) && !w.restoring {
		return heldBy(old.Claim)
	}
	if claimed {
		return nil
	}
	if w.Mode == Continuous && HasShipped(w.FS, w.Source) {
		w.Logger.Warn("the store is empty, although this directory has shipped before; a new history begins")
	}
	var other string
	err = w.list(ctx, "", "", func(o remote.Object) bool {
		_, _, isPack := seqIn(o.Key, packsPrefix)
		_, _, isEntry := seqIn(o.Key, entriesPrefix)
		_, _, isSnapshot := seqIn(o.Key, snapshotsPrefix) // these two are a rival's, whose claim will win
		if !isPack && !isEntry && !isSnapshot && !isVersion1(o.Key) {
			other = o.Key
		}
		return other == ""
	})
	if err == nil && other != "" {
		return fmt.Errorf("%w: it holds %q; choose an empty directory or prefix", errForeign, other)
	}
	return err
}
