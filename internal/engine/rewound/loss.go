package rewound

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

const (
	// EpochStep is how many leader epochs a log may have used without leaving a trace of them.
	EpochStep = 10_000
	// maxEpochFloor is the highest epoch floor. It leaves room for later crashes and elections.
	maxEpochFloor = math.MaxInt32 - 1<<20
)

// CappedEpoch limits an epoch to the highest epoch floor.
func CappedEpoch(epoch int64) int32 { return int32(min(epoch, maxEpochFloor)) }

// SetEpochFloor stores the lowest leader epoch in which the logs of the directory may continue.
func (l Ledger) SetEpochFloor(floor int32) error {
	return l.locked(func() error { return checkpoint.WriteEpochFloor(l.FS, l.Dir, floor) })
}

// RecordLoss records that the closed log with this name may have lost acknowledged records and markers, and that it
// continues at the offset `end`. It is idempotent. Call it under the log's lock, before the files stop showing the
// loss, and before the log reads its epochs.
//
// The log may have lost its newest epochs too, so RecordLoss raises the epoch floor. If no Dir has used the
// directory, the log keeps the rewind until it is opened.
func (l Ledger) RecordLoss(name string, end int64) error {
	log := InLog{FS: l.FS, Path: filepath.Join(l.Dir, name)}
	if l.lacks(partitionlist.FileName) && l.lacks(layout.RemoteStateName) {
		return log.RecordLoss(end)
	}
	r := New(end)
	r.Log = name
	used := log.lastEpoch()
	if err := l.locked(func() error { return l.addWithFloor(r, used) }); err != nil {
		return err
	}
	return log.add(r, used)
}

func (l Ledger) lacks(file string) bool {
	_, err := l.FS.Stat(filepath.Join(l.Dir, file))
	return errors.Is(err, fs.ErrNotExist)
}

// addWithFloor adds r, and raises the floor above the epoch `used`. The ledger must be locked.
func (l Ledger) addWithFloor(r Rewind, used int32) error {
	all, err := read(l.FS, l.Dir)
	if err != nil {
		return err
	}
	repeats := func(old Rewind) bool {
		return old.Log == r.Log && old.End == r.End && !old.Opened && old.Epoch-EpochStep >= used
	}
	floor, err := checkpoint.ReadEpochFloor(l.FS, l.Dir)
	if err != nil || slices.ContainsFunc(all, repeats) {
		return err
	}
	r.Epoch = CappedEpoch(int64(max(floor, used)) + EpochStep)
	if err := checkpoint.WriteEpochFloor(l.FS, l.Dir, r.Epoch); err != nil {
		return err
	}
	return write(l.FS, l.Dir, append(all, r))
}
