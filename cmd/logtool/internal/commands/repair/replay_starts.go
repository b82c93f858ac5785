package repair

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// This file brings Kafka's checkpoint of the log starts up to date. A Dir writes it only from time to time, and a
// broker has no other record of a start inside a segment.

// logStart is the offset at which a partition starts.
type logStart struct {
	partition string
	offset    int64
}

// checkpointStarts corrects the lines by which a broker would start a log elsewhere than seglog does, and returns those
// logs. All other lines stay, also those of absent partitions and of logs that a broker tiers.
func (o *replayOptions) checkpointStarts(home *logdir.Dir) (corrected []logStart, _ error) {
	path := filepath.Join(home.Path, layout.LogStartName)
	entries, problems, err := checkpoint.ReadOffsets(o.app.FS, path)
	damaged := len(problems) > 0 || errors.Is(err, checkpoint.ErrCorrupt)
	if err != nil && !damaged && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if damaged {
		o.app.Warnf("%s is damaged; only its valid lines are used", path)
	}
	lines := map[layout.Dir]int64{}
	for _, e := range entries {
		lines[layout.Dir{Topic: e.Topic, Partition: e.Partition}] = e.Offset
	}
	for _, p := range home.Partitions {
		t := home.Target(p)
		start, err := localStart(t)
		if errors.Is(err, seglog.ErrNotALog) || errors.Is(err, logfiles.ErrEmptied) { // it has no records to serve
			continue
		} else if err != nil {
			o.app.Incomplete("the start of %s is unknown, so a broker may serve deleted records: %v; see logtool verify %s", t.Name(), err, typed.ShellWord(t.Path))
			continue
		}
		first := ondisk.FirstLocal(o.app, t.Path)
		start = max(start, first)
		// A broker starts a log at its line or at its first segment, whichever is higher. It ignores a damaged file.
		if max(lines[p], first) == start && (!damaged || start == first) {
			continue
		}
		lines[p] = start
		if start == first { // such a line would mark the log as tiered
			delete(lines, p)
		}
		corrected = append(corrected, logStart{t.Name(), start})
	}
	if o.DryRun || len(corrected) == 0 {
		return corrected, nil
	}
	entries = entries[:0]
	for _, p := range slices.SortedFunc(maps.Keys(lines), logdir.CompareDirs) {
		entries = append(entries, checkpoint.OffsetEntry{Topic: p.Topic, Partition: p.Partition, Offset: lines[p]})
	}
	if err := checkpoint.WriteOffsets(o.app.FS, path, entries); err != nil {
		return nil, err
	}
	return corrected, nil
}

// localStart returns the first offset that seglog reads from the disk. It opens the log, because no single file has
// that offset after a crash.
func localStart(t logdir.Target) (int64, error) {
	if err := t.Home.Open(); err != nil {
		return 0, err
	}
	log, err := t.Home.Logs.Partition(t.Topic, t.Partition)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	return log.Tiers().LocalStart, nil
}
