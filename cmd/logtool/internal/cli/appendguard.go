package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/record"
)

// check refuses an append that would harm the log directory around the log.
func (o *appendOptions) check(dir string) error {
	if d := o.app.logDirAt(dir); d != nil && d.roof {
		return Hint(fmt.Errorf("%s is a log directory", dir), "name the directory of one partition")
	}
	t := o.app.targetAt(dir)
	checks := []func(target) error{o.checkInternal, o.checkReplicas}
	if _, err := o.app.FS.Stat(dir); o.create && errors.Is(err, fs.ErrNotExist) {
		checks = append(checks, o.checkNew)
	}
	if !o.setAside {
		checks = append(checks, o.checkEnd)
	}
	return o.allow([]target{t}, checks...)
}

// checkNew tells what a broker will make of a directory that it has not created.
func (o *appendOptions) checkNew(t target) error {
	home := o.app.logDirAt(filepath.Dir(filepath.Clean(t.path)))
	switch {
	case home == nil || !brokermeta.HadBroker(o.app.FS, home.path):
	case t.home == nil:
		return o.refuse(o.app, "a broker does not start with a directory named "+filepath.Base(t.path), "a name of the form TOPIC-NUMBER")
	default:
		o.app.Warnf("the broker does not know this %s and will rename it to -stray: create the topic through the broker first", t.name())
	}
	return nil
}

// batchSink is what append writes to: a log, or a rehearsal.
type batchSink interface {
	AppendBatch([]byte, *seglog.AppendOptions) (seglog.AppendResult, error)
	Close() error
}

// rehearsal gives out offsets and stores nothing.
type rehearsal struct{ end int64 }

func (r *rehearsal) AppendBatch(data []byte, _ *seglog.AppendOptions) (seglog.AppendResult, error) {
	b, err := record.Parse(data)
	if err != nil {
		return seglog.AppendResult{}, err
	}
	base := r.end
	r.end += int64(b.Count())
	return seglog.AppendResult{BaseOffset: base, LastOffset: r.end - 1}, nil
}

func (*rehearsal) Close() error { return nil }
