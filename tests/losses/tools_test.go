package losses_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// This file has the rules for verify and repair.

// passesVerify reports whether the checks of logtool verify find no damage in the stopped partition.
func (w *world) passesVerify() bool {
	report, err := seglog.Verify(w.t.Context(), partition, seglog.VerifyOptions{FS: w.disk.FS(), Jobs: 1})
	if err != nil || report.Damage > 0 {
		return false
	}
	if w.owner == aLog {
		return true
	}
	offline, err := seglog.OfflinePartitions(root, w.disk.FS())
	return err == nil && len(offline) == 0
}

// onlyTheStoreKnows is the exemption from rule (f). Verify does not contact the store, so it cannot
// detect an outage or another writer. It sees a conflict with the store's copy only after an open has
// recorded it.
func (w *world) onlyTheStoreKnows(refusal error) bool {
	return w.away && (w.shipping == syncs || w.shipping == tiers && !strings.Contains(refusal.Error(), "repair")) ||
		errors.Is(refusal, seglog.ErrTakenOver) || errors.As(refusal, new(*backup.RefusedError)) && w.lost.manifest ||
		errors.Is(refusal, refetch.ErrConflict) && (w.lost.manifest || !w.passesVerify())
}

// logsOn returns the sorted paths of the partition's .log files.
func logsOn(disk *logtest.Disk) []string {
	return slices.DeleteFunc(filesOn(disk, ".log"), func(name string) bool { return !strings.HasSuffix(name, ".log") })
}

func (w *world) readFile(disk *logtest.Disk, name string) []byte {
	data, err := disk.ReadFile(name)
	w.must(err)
	return data
}

// batchesOf splits a .log file by its length fields. The last part may be torn. Zeros at the end are left out.
func batchesOf(data []byte) (parts [][]byte) {
	for used := len(bytes.TrimRight(data, "\x00")); used > 0; {
		size := len(data)
		if size >= 12 {
			size = min(size, 12+int(binary.BigEndian.Uint32(data[8:])))
		}
		parts = append(parts, data[:size])
		data = data[size:]
		used -= size
	}
	return parts
}

// checkBytesKept checks rule (g): each batch of the disk `before`, whole or not, is in a .log or a .cut file.
func (w *world) checkBytesKept(before *logtest.Disk) {
	w.t.Helper()
	var kept []byte
	after := w.disk.Kill() // a running Dir may go on to change files
	for _, name := range filesOn(after, ".log") {
		kept = append(kept, w.readFile(after, name)...)
	}
	for _, name := range logsOn(before) {
		if w.isOffloaded(name) {
			continue
		}
		for i, part := range batchesOf(w.readFile(before, name)) {
			if b, err := record.Parse(part); err == nil && b.Count() == 0 {
				continue // an earlier repair has written it in place of lost records
			}
			if !bytes.Contains(kept, part) {
				w.violate(bytesKept, "batch %d of %s is gone", i, name)
			}
		}
	}
}

// isOffloaded reports whether a running Dir has moved a segment to the store.
func (w *world) isOffloaded(logFile string) bool {
	if w.dir == nil || w.shipping != tiers {
		return false
	}
	l, err := w.dir.Partition(topic, 0)
	return err == nil && w.baseOf(logFile) < l.Tiers().LocalStart
}
