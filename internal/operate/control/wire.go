package control

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/internal/operate/outcome"
	"github.com/seglog/seglog/remote"
)

// A connection begins with the line "seglog VERSION KIND". The server answers with the line "ok", or with
// the reason for its refusal. Raise the version if a message differs from that of the last release, also in a field of
// the options that it carries: gob drops an unknown field without an error.
const (
	magic    = "seglog"
	version  = "3"
	accepted = "ok"
	// otherVersion begins the refusal of another version. It is the same in every release.
	otherVersion = "the server speaks version "

	kindWork  = "work"  // one request, and its updates
	kindKafka = "kafka" // Kafka's protocol
	kindStore = "store" // one storeRequest, whose ID follows in the same line

	maxLine = 1 << 10
)

// readLine reads one byte at a time, so that it takes nothing of what follows the line.
func readLine(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); len(line) < maxLine; line = append(line, b[0]) {
		if _, err := io.ReadFull(r, b); err != nil || b[0] == '\n' {
			return string(line), err
		}
	}
	return "", errors.New("the first line is too long")
}

// request asks for one piece of work. Exactly one of its pointers is set. The caller cancels the work by
// closing its side of the connection.
type request struct {
	Topic     string
	Partition int32
	Store     string // the URL of the caller's store, if Repair or Backup has one

	Repair  *seglog.RepairOptions
	Reindex *seglog.ReindexOptions
	Trim    *Trim
	Compact *seglog.CompactOptions
	Pack    *seglog.PackOptions
	Erase   *eraseRequest
	Backup  *backupRequest
	// SendBack names the group of the queue in Topic.
	SendBack *string
	Health   *bool

	// Changed names a file at the top of the directory that the caller has changed. The server only waits for its store.
	Changed *string
}

// update is a message from the server to the caller. It has either Progress, Store or Result.
type update struct {
	Progress *[2]int64 // done and total
	Store    *storeRequest
	Result   *result
}

// result ends a request. After an error it has what was done until then.
type result struct {
	Repair  seglog.RepairReport
	Reindex seglog.ReindexReport
	Trim    Trimmed
	Compact seglog.CompactResult
	Pack    Packed
	Erase   Erasure
	Backup  seglog.BackupResult
	Sent    int64
	Health  monitor.Health
	Err     *wireError
}

// sentinels are the errors that keep their identity on the connection. Add new ones at the end.
var sentinels = []error{
	context.Canceled, context.DeadlineExceeded, fs.ErrNotExist, fs.ErrPermission, outcome.ErrDamage, outcome.ErrNotFound,
	seglog.ErrOption, seglog.ErrNotALog, seglog.ErrNoSpace, seglog.ErrLocked, seglog.ErrInvalidBackup,
	remote.ErrExists, remote.ErrNotFound, remote.ErrRefused, seglog.ErrEraseRefused,
}

// wireError is an error from the other process.
type wireError struct {
	Text         string
	Matches      []int // indexes of sentinels
	BackupDamage bool
}

func init() { gob.RegisterName("error", &wireError{}) } // for ReindexedSegment.Damage and Erased.Err

func toWire(err error, also ...error) *wireError {
	if err == nil {
		return nil
	}
	switch {
	case outcome.IsDamage(err):
		also = append(also, outcome.ErrDamage)
	case outcome.IsNotFound(err):
		also = append(also, outcome.ErrNotFound)
	}
	var damage *seglog.BackupDamage
	w := &wireError{Text: err.Error(), BackupDamage: errors.As(err, &damage)}
	for i, target := range sentinels {
		if errors.Is(err, target) || slices.Contains(also, target) {
			w.Matches = append(w.Matches, i)
		}
	}
	return w
}

func (w *wireError) Error() string { return w.Text }

func (w *wireError) Is(target error) bool {
	return slices.Contains(w.Matches, slices.Index(sentinels, target))
}

// As finds a *seglog.BackupDamage, without its details.
func (w *wireError) As(target any) bool {
	damage, ok := target.(**seglog.BackupDamage)
	if ok && w.BackupDamage {
		*damage = &seglog.BackupDamage{}
	}
	return ok && w.BackupDamage
}

// orNil avoids an error that holds a nil pointer.
func (w *wireError) orNil() error {
	if w == nil {
		return nil
	}
	return w
}
