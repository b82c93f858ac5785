package scrub

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	stateVersion  = 1
	maxStateBytes = 128 << 20
)

// state is the content of the state file, which the package comment describes.
type state struct {
	Version int `json:"version"`
	progress
	Damage []Damage `json:"damage,omitempty"`
}

type progress struct {
	Began    time.Time `json:"began,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
	Next     *place    `json:"next,omitempty"` // nil between rounds
}

func (s *Scrubber) path() string { return filepath.Join(s.opts.Dir, layout.ScrubStateName) }

// Load reads the state file, if there is one. After an error the Scrubber has no history.
func (s *Scrubber) Load() error {
	data, err := vfs.ReadFile(s.opts.FS, s.path(), maxStateBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var st state
	switch err := json.Unmarshal(data, &st); {
	case st.Version > stateVersion, err == nil && st.Version != stateVersion:
		return fmt.Errorf("%s has version %d, and this seglog reads version %d", s.path(), st.Version, stateVersion)
	case err != nil:
		return fmt.Errorf("%s: %w", s.path(), err)
	case st.Next != nil && st.Next.Offset < 0:
		return fmt.Errorf("%s: the next offset is %d, want 0 or more", s.path(), st.Next.Offset)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress = st.progress
	for _, d := range st.Damage[:min(len(st.Damage), maxFindings)] {
		s.damage[d.place()] = &finding{Damage: d}
	}
	return nil
}

// saveDamage saves the state if the list of damage has changed.
func (s *Scrubber) saveDamage() error {
	s.mu.Lock()
	unsaved := s.unsaved
	s.mu.Unlock()
	if !unsaved {
		return nil
	}
	return s.save()
}

func (s *Scrubber) save() error {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	data, err := json.MarshalIndent(state{stateVersion, s.progress, s.damageLocked()}, "", "  ")
	s.unsaved = false
	s.mu.Unlock()
	if err == nil {
		err = vfs.WriteFileAtomic(s.opts.FS, s.path(), append(data, '\n'))
	}
	if err != nil {
		s.mu.Lock()
		s.unsaved = true
		s.mu.Unlock()
		s.opts.Failed(err)
	}
	return err
}
