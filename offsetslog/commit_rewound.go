package offsetslog

import (
	"slices"

	"github.com/seglog/seglog/internal/engine/rewound"
)

// This file keeps a program's commit from passing records that have replaced those which it read.

func (s *Store) tracker(tp TopicPartition) *rewound.Tracker {
	return s.dir.Hooks().Rewinds(tp.Topic, tp.Partition)
}

// commitChecked calls commit with the checked offsets. It repeats that if a rewind has changed the result meanwhile,
// because the commit may have arrived after the stored offsets were lowered.
func (s *Store) commitChecked(group string, offsets []Commit, commit func([]Commit) error) error {
	for {
		began := rewound.Now()
		offsets = s.checked(group, offsets)
		err := commit(offsets)
		if err != nil || began == rewound.Now() || slices.Equal(offsets, s.checked(group, offsets)) {
			return err
		}
	}
}

// checked lowers the offsets that the group's consumer has reached only before a rewind, and replaces unset epochs
// with -1. It does not change the argument.
func (s *Store) checked(group string, offsets []Commit) []Commit {
	cloned := false
	for i, c := range offsets {
		switch limit := s.tracker(c.TopicPartition).Limit(group, c.Offset); {
		case limit < c.Offset:
			c.RewoundFrom = max(c.RewoundFrom, c.Offset)
			c.Offset = limit
		case !s.hasUnsetEpoch(group, c):
			continue
		}
		if !cloned {
			offsets = slices.Clone(offsets)
			cloned = true
		}
		c.LeaderEpoch = -1
		offsets[i] = c
	}
	return offsets
}

// hasUnsetEpoch reports whether c has epoch 0 only because the program does not set that field. Consumers would take
// that for a truncation, once the log has begun another epoch.
func (s *Store) hasUnsetEpoch(group string, c Commit) bool {
	if c.LeaderEpoch != 0 || s.dir.Incarnation(c.Topic, c.Partition).Serial == 0 {
		return false
	}
	log, err := s.dir.Hooks().Partition(c.Topic, c.Partition)
	if err != nil || log.LeaderEpoch() == 0 || log.LeaderEpochAt(c.Offset-1) <= 0 {
		return false
	}
	return !s.tracker(c.TopicPartition).MayBeOfEpochZero(group, c.Offset)
}
