package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// Compact compacts the closed log in dir, so that only the last record of each key is left. It opens the log,
// calls [Log.Compact] with CompactOptions.Active, and closes it. Tombstones stay for a day; a negative
// CompactOptions.DeleteRetention removes them now. After an error or a crash, every key still has its last record.
//
// Compact removes nothing from a log that is open for writing (ErrLocked), or that is evidently not meant
// for compaction (ErrOption): one that has a record without a key, or a partition of a log directory whose
// topic is not compacted. The recorded settings of a compacted topic or log replace the defaults. A damaged
// end is not cut off, but gives a *CorruptionError.
//
// A directory that segment.File has written can be continued with a File afterwards.
func Compact(ctx context.Context, dir string, opts *CompactOptions) (CompactResult, error) {
	o := *cmp.Or(opts, &CompactOptions{})
	o.Active = true
	l, err := openToCompact(ctx, dir, o.DryRun)
	if err != nil {
		return CompactResult{}, fmt.Errorf("compact %s: %w", dir, err)
	}
	res, err := l.Compact(ctx, &o)
	return res, errors.Join(err, l.Close())
}

// openToCompact opens an existing log whose records have keys. The first open is read-only, because any other
// would create the log, or change one that is then refused.
func openToCompact(ctx context.Context, dir string, readOnly bool) (*Log, error) {
	topic, err := compactedTopicOf(dir)
	if err != nil {
		return nil, err
	}
	opts := Options{
		ReadOnly: true, RefuseCut: true, CompactOnly: true, CleanupPolicy: CleanupCompact,
		MinCompactionLag: topic.MinCompactionLag, DeleteRetention: topic.DeleteRetention,
		SegmentBytes: topic.SegmentBytes, SegmentIndexBytes: topic.SegmentIndexBytes,
		IndexIntervalBytes: topic.IndexIntervalBytes, ProducerIDExpiration: topic.ProducerIDExpiration,
	}
	l, err := openWithKeys(ctx, dir, opts, 0)
	if err != nil || readOnly {
		return l, err
	}
	checked := l.Offsets().End
	if err := l.Close(); err != nil {
		return nil, err
	}
	opts.ReadOnly = false
	return openWithKeys(ctx, dir, opts, checked)
}

func openWithKeys(ctx context.Context, dir string, opts Options, checked int64) (*Log, error) {
	l, err := Open(dir, opts)
	if err != nil {
		return nil, err
	}
	if err := l.requireKeys(ctx, checked); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// compactedTopicOf returns the settings of the topic that dir is a partition of, or those of a standalone log.
func compactedTopicOf(dir string) (Options, error) {
	dir, err := vfs.Abs(vfs.OS, dir)
	if err != nil {
		return Options{}, err
	}
	parent, name := filepath.Split(logfiles.Located(vfs.OS, dir))
	partition, notPartition := layout.ParseDir(name)
	_, err = vfs.OS.Stat(filepath.Join(parent, layout.RecoveryPointName))
	if notPartition != nil || errors.Is(err, fs.ErrNotExist) {
		return OptionsFromProperties(Options{}, checkpoint.ReadCompaction(vfs.OS, dir).Settings())
	}
	opts, err := recordedOptions(parent, partition.Topic)
	if err != nil {
		return Options{}, err
	}
	d, err := OpenDir(parent, opts)
	if err != nil {
		return Options{}, err
	}
	topic := d.TopicOptions(partition.Topic)
	if policy := topic.CleanupPolicy; !policy.Compacts() {
		err = &OptionError{Field: "cleanup.policy of " + partition.Topic, Value: policy.String(), Want: "compact"}
	}
	return topic, errors.Join(err, d.Close())
}

// recordedOptions returns options for reading a log directory with the settings that its last server or program
// gave a topic. A broker's settings take precedence, and OpenDir finds those itself.
func recordedOptions(dir, topic string) (DirOptions, error) {
	opts := DirOptions{ReadOnly: true, Topics: map[string]Options{}}
	if brokermeta.HadBroker(vfs.OS, dir) {
		return opts, nil
	}
	content, err := topicfile.Read(vfs.OS, dir, nil)
	if err != nil {
		return opts, err
	}
	used := content.Remembered.Used
	if own, ok := used.Topics[topic]; ok {
		opts.Topics[topic], err = OptionsFromProperties(Options{}, own)
	} else {
		opts.Log, err = OptionsFromProperties(Options{}, used.Defaults)
	}
	return opts, err
}

// requireKeys returns an error if the dirty part of the log has a record without a key, from the offset
// `from` on.
func (l *Log) requireKeys(ctx context.Context, from int64) error {
	dirty, err := l.Dirtiness()
	if err != nil {
		return err
	}
	from = min(max(from, dirty.FirstDirty), l.Offsets().End)
	for r, err := range l.Records(ctx, from, &IterOptions{Isolation: ReadLogEnd}) {
		if err != nil {
			return err
		}
		if r.Key == nil {
			return fmt.Errorf("%w: the record at offset %d has no key, so compaction would delete it", ErrOption, r.Offset)
		}
	}
	return nil
}
