package copying

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/offsetslog"
)

// files is a source that reads log directories or a store, without a lock.
type files struct {
	app    *app.App
	path   string
	store  *storefs.View // nil for a directory
	home   *logdir.Dir   // of the groups, once they are read
	topics mirror.Patterns
	logs   map[offsetslog.TopicPartition]*fileLog
	lost   map[layout.Dir][16]byte // the selected partitions that the source has lost, with their topic ids
	// statePath is where mirror.StateTopic is, or will be once a copy writes to the source.
	statePath string
	state     *fileLog // nil until it was found
}

// fileLog is a partition. If it cannot be read, Log is a *mirror.Unreadable and log is nil.
type fileLog struct {
	mirror.Log
	log  *seglog.Log
	id   [16]byte
	path string
}

func (l *fileLog) close() {
	if l.log != nil {
		l.log.Close() // it was only read
		l.log, l.Log = nil, &mirror.Unreadable{Err: seglog.ErrClosed}
	}
}

func openFiles(a *app.App, path string, topics mirror.Patterns, follow bool) (_ *files, err error) {
	f := &files{app: a, path: path, topics: topics}
	if !preflight.IsURL(a, path) {
		return f, cmp.Or(safety.RefuseBackup(a, path), safety.RefuseUnfinished(a, path))
	}
	if follow {
		return nil, app.UsageErrorf("--follow needs a directory or a cluster as FROM: a store is read at its newest point")
	}
	f.store, err = a.OpenURL(path)
	if err != nil {
		return nil, err
	}
	f.path = f.store.Path
	return f, a.Mount(f.store)
}

func (f *files) Topics(context.Context) ([]mirror.Topic, error) {
	logdir.Forget(f.app)
	s, err := selection.List(f.app, f.path)
	if err != nil {
		return nil, err
	}
	s.Cover(f.topics.Select)
	f.lost = s.Lost(f.topics.Select)
	var list mirror.Listing
	before := f.logs
	f.logs = map[offsetslog.TopicPartition]*fileLog{}
	defer closeAll(before)
	for _, t := range s.Logs {
		tp := offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition}
		if t.Topic == mirror.StateTopic || f.statePath == "" {
			f.statePath = filepath.Join(filepath.Dir(t.Path), mirror.StateTopic+"-0")
		}
		switch {
		case t.Topic == "":
			return nil, app.UsageErrorf("%s is neither a log directory nor named like a partition, such as orders-0", t.Path)
		case !f.topics.Select(t.Topic):
			continue
		case f.logs[tp] != nil:
			return nil, app.UsageErrorf("%s and %s are the same partition", f.logs[tp].path, t.Path)
		}
		meta, _ := checkpoint.ReadPartitionMetadata(f.app.FS, filepath.Join(t.Path, layout.PartitionMetadataName)) // a log needs no id
		l := before[tp]
		if l != nil && l.log != nil && l.id == meta.TopicID {
			delete(before, tp)
		} else if l = f.open(t.Path, meta.TopicID); l == nil {
			continue
		}
		if u, ok := l.Log.(*mirror.Unreadable); ok && errors.Is(u.Err, logfiles.ErrEmptied) {
			f.app.Incomplete("%v", u.Err)
			p := layout.Dir{Topic: t.Topic, Partition: t.Partition}
			f.lost[p] = cmp.Or(f.lost[p], l.id)
			continue
		}
		f.logs[tp] = l
		list.Add(tp, l.id, l)
	}
	for p := range f.lost {
		list.CountLost(p.Topic, p.Partition)
	}
	return list.Topics(), nil
}

// open returns nil for a partition that was deleted meanwhile.
func (f *files) open(path string, id [16]byte) *fileLog {
	log, err := f.app.OpenLog(path)
	if err == nil {
		return &fileLog{mirror.Local{Log: log}, log, id, path}
	}
	if _, gone := f.app.FS.Stat(path); errors.Is(gone, fs.ErrNotExist) {
		return nil
	}
	return &fileLog{&mirror.Unreadable{Err: err}, nil, id, path}
}

func (f *files) Refresh(_ context.Context, logs []mirror.Log) error {
	for _, log := range logs {
		l := log.(*fileLog)
		if l.log == nil || f.store != nil {
			continue
		}
		if err := l.log.Refresh(); err != nil {
			l.close()
			if _, gone := f.app.FS.Stat(l.path); !errors.Is(gone, fs.ErrNotExist) {
				l.Log = &mirror.Unreadable{Err: err}
			}
		}
	}
	return nil
}

// Settings keeps records for ever unless it knows the source's retention.
func (f *files) Settings(_ context.Context, topic string) (map[string]string, error) {
	settings := map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}
	if f.store != nil {
		settings["cleanup.policy"], settings["max.message.bytes"] = "delete", properties.OfTopics().Get("max.message.bytes").Default
		stored, err := f.store.Settings()
		cluster, _ := properties.DefaultsIn(stored.Broker.Cluster)
		node, _ := properties.DefaultsIn(stored.Broker.Node)
		served := serverfile.ReadDefaults(f.store.SettingsFiles(), f.store.Root).OfTopics()
		for _, defaults := range []map[string]string{
			served, stored.Remembered.Defaults, stored.Remembered.Used.Defaults, cluster, node,
			stored.Remembered.Topics[topic], stored.Remembered.Used.Topics[topic],
		} {
			for _, key := range mirror.Inherited {
				if value, ok := defaults[key]; ok {
					settings[key] = value
				}
			}
		}
		maps.Copy(settings, stored.Topics[topic].Settings)
		return settings, err
	}
	for tp, l := range f.logs {
		if tp.Topic != topic {
			continue
		}
		if home := logdir.At(f.app, filepath.Join(l.path, "..")); home != nil {
			t := home.Target(layout.Dir{Topic: topic, Partition: tp.Partition})
			if err := t.Home.Open(); err != nil {
				return nil, err
			}
			known := t.Settings()
			all := properties.FormatTopic(&known.Options)
			settings["cleanup.policy"] = all["cleanup.policy"]
			if known.TimeKnown {
				settings["retention.ms"], settings["retention.bytes"] = all["retention.ms"], all["retention.bytes"]
			}
			settings["max.message.bytes"] = all["max.message.bytes"]
			maps.Copy(settings, t.Home.Logs.TopicSettings(topic))
			break
		}
	}
	return settings, nil
}

func (f *files) Groups(ctx context.Context) (all mirror.Groups, err error) {
	logdir.Forget(f.app) // a read-only store of offsets shows one moment
	s, err := selection.List(f.app, f.path)
	if err == nil {
		s.Cover(func(topic string) bool { return topic == offsetslog.Topic || topic == brokermeta.ShareTopic })
	}
	if err != nil || len(s.Dirs) == 0 || !slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Topic == offsetslog.Topic }) {
		return all, err
	}
	f.home = s.Dirs[0]
	dir, err := offsets.OpenReadOnly(ctx, f.app, f.path)
	if err != nil {
		return all, err
	}
	all, err = mirror.GroupsIn(ctx, dir, dir.Progress)
	return all, dir.Close(err)
}

func (f *files) GroupSettings(_ context.Context, group string) (map[string]string, error) {
	metadata, err := f.home.Cluster()
	if err != nil && !errors.Is(err, brokermeta.ErrNone) || metadata == nil && f.home.BelongsToBroker() {
		f.app.WarnOnce("the share group %q is moved without the settings in the broker's metadata: %v", group, err)
	}
	if f.store != nil {
		return mirror.GroupSettingsIn(f.store.SettingsFiles(), f.store.Root, metadata, group)
	}
	return mirror.GroupSettingsIn(f.app.FS, f.home.Path, metadata, group)
}

func (f *files) Positions(ctx context.Context) (mirror.Log, error) {
	if f.state != nil && f.state.log != nil {
		return f.state, f.Refresh(ctx, []mirror.Log{f.state})
	}
	f.state = f.open(f.statePath, [16]byte{})
	if f.state == nil {
		return nil, nil
	}
	return f.state, nil
}

func (f *files) Close() error {
	if f.state != nil {
		f.state.close()
	}
	closeAll(f.logs)
	return nil
}

func closeAll(logs map[offsetslog.TopicPartition]*fileLog) {
	for _, l := range logs {
		l.close()
	}
}
