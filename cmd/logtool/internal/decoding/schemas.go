package decoding

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// Schemas is what a run or a console knows of schemas. It is safe for concurrent use.
type Schemas struct {
	files map[string]schema.Decoder // by topic; "" stands for all others

	// At most one of these is set. Without them, the schemas are in the topic beside the records.
	remote *schema.Registry
	path   string
	none   bool

	context string // such as ".eu"; may be empty

	mu     sync.Mutex
	topics map[string]*replayed // by Place.Name
}

// named reports whether the user has said where the registry is.
func (s *Schemas) named() bool { return s.remote != nil || s.path != "" }

// UseFile makes all values decode with one schema.
func (s *Schemas) UseFile(decode schema.Decoder) { s.files[""] = decode }

// Place is where the topic of a registry may be.
type Place struct {
	Name string
	// Open returns a nil log if there is no such topic. Otherwise the caller calls release.
	Open func(context.Context) (log logreader.Reader, release func(), err error)
}

// Unless returns a place that fails with `refusal` if it has the topic. refusal may be nil.
func (p Place) Unless(refusal error) Place {
	return Place{p.Name, func(ctx context.Context) (logreader.Reader, func(), error) {
		log, release, err := p.Open(ctx)
		if log == nil || err != nil || refusal == nil {
			return log, release, err
		}
		release()
		return nil, nil, refusal
	}}
}

// Beside returns the place in the directory, the store or the cluster of a log. dirs are other log
// directories, which may belong to the same cluster.
func Beside(a *app.App, t logdir.Target, dirs []*logdir.Dir) Place {
	if t.Broker != nil {
		return OnBroker(a, t.Broker.Client)
	}
	home := filepath.Join(t.Path, "..")
	if t.Home != nil {
		home = t.Home.Path
	}
	return Place{home, func(ctx context.Context) (logreader.Reader, func(), error) {
		for _, dir := range append([]string{home}, sameCluster(a, home, dirs)...) {
			path := filepath.Join(dir, schema.Topic+"-0")
			if _, err := a.FS.Stat(path); !errors.Is(err, fs.ErrNotExist) {
				return at(a, path).Open(ctx)
			}
		}
		return nil, nil, nil
	}}
}

// sameCluster leaves out the directories of other clusters, whose ids mean other schemas.
func sameCluster(a *app.App, home string, dirs []*logdir.Dir) (paths []string) {
	clusterOf := func(dir string) string {
		meta, _ := checkpoint.ReadMetaProperties(a.FS, filepath.Join(dir, layout.MetaPropertiesName)) // unknown is not the same
		return meta.ClusterID
	}
	for _, d := range dirs {
		if d.Path != home && clusterOf(home) != "" && clusterOf(d.Path) == clusterOf(home) {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

func at(a *app.App, path string) Place {
	return Place{path, func(context.Context) (logreader.Reader, func(), error) {
		log, err := a.OpenLog(path)
		if err != nil {
			return nil, nil, err
		}
		return log, func() { log.Close() }, nil
	}}
}

var errDenied = errors.New("the cluster denies it")

// OnBroker returns the place in a cluster.
func OnBroker(a *app.App, c *kafka.Client) Place {
	return Place{c.URL, func(ctx context.Context) (logreader.Reader, func(), error) {
		t, err := c.Topic(ctx, schema.Topic)
		switch {
		case errors.As(err, new(*kafka.MissingError)):
			return nil, nil, nil
		case kafka.IsDenied(err): // a broker denies a topic that it lacks, too
			a.WarnOnce("this user may not read the topic %s, so records with a schema are shown and searched as they are stored", schema.Topic)
			return nil, nil, errDenied
		case err != nil || len(t.Partitions) == 0:
			return nil, nil, err
		}
		err = c.Refresh(ctx, t.Partitions[:1])
		return logreader.BrokerReader(a, t.Partitions[0]), func() {}, cmp.Or(err, t.Partitions[0].Err)
	}}
}

// replayed is a registry's topic, read up to an offset.
type replayed struct {
	table    *schema.Table
	registry *schema.Registry
	next     int64
	last     logreader.Bookmark
}

// replay reads what is new in the topic at a place. It starts over if the topic has changed otherwise.
func (s *Schemas) replay(ctx context.Context, place Place) (*schema.Registry, error) {
	log, release, err := place.Open(ctx)
	if log == nil || err != nil {
		return nil, err
	}
	defer release()
	s.mu.Lock()
	defer s.mu.Unlock()
	r, offsets := replayed{}, log.Offsets()
	if before := s.topics[place.Name]; before != nil && before.table.Damage == nil {
		holds, _ := before.last.Holds(ctx, log) // the read below meets the error again
		if holds && before.next == offsets.End {
			return before.registry, nil
		} else if holds {
			r = *before
		}
	}
	r.table = r.table.Clone()
	if err := r.read(ctx, log, max(r.next, offsets.Start), offsets.End); err != nil {
		return nil, err
	}
	r.registry, r.next = r.table.Registry(), offsets.End
	s.topics[place.Name] = &r
	return r.registry, nil
}

func (r *replayed) read(ctx context.Context, log logreader.Reader, from, to int64) error {
	if local, ok := log.(*seglog.Log); ok {
		if stats, _ := local.Stats(); len(stats.Recovery.Missing) > 0 { // the read reports an error
			r.table.Damage = app.Damagef("%v are missing", stats.Recovery.Missing[0])
		}
	}
	if from >= to {
		return nil
	}
	var it record.Iterator
	defer it.Close()
	for b, err := range log.Batches(ctx, from, &seglog.IterOptions{To: seglog.Before(to), SkipDamaged: true, Isolation: seglog.ReadUncommitted}) {
		if errors.Is(err, seglog.ErrCorrupt) {
			r.table.Damage = err
			continue
		} else if err != nil {
			return err
		}
		r.last = logreader.BookmarkOf(b)
		for rec, err := range b.Records(&it) {
			if err != nil {
				r.table.Damage = app.Damagef("offsets %d to %d: %v", b.BaseOffset(), b.LastOffset(), err)
			} else {
				r.table.Apply(rec.Key, rec.Value)
			}
		}
	}
	return nil
}
