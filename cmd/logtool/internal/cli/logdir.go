package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// logDir is a log directory: partitions under one roof, as a broker has them.
// Nothing in it is locked or written, and a broker may be at work.
type logDir struct {
	app        *App
	path       string
	roof       bool         // it has a file that only a log directory has
	partitions []layout.Dir // live ones, by topic and number
	metadata   []layout.Dir // the log of the KRaft controller, if it is here
	others     []otherDir
	logs       *seglog.Dir // once it was opened

	cluster     func() (*brokermeta.Metadata, error) // read once
	checkpoints map[string]map[layout.Dir]int64      // those that were read
}

// otherDir is a directory that holds no live partition.
type otherDir struct{ name, state string }

// findLogDir reports whether path is a log directory, and what is in it: it has
// directories that are named as partitions are, and no segment of its own.
func findLogDir(app *App, path string) (*logDir, bool, error) {
	entries, err := app.FS.ReadDir(path)
	if err != nil {
		return nil, false, err
	}
	d := &logDir{app: app, path: path, checkpoints: map[string]map[layout.Dir]int64{}}
	d.cluster = sync.OnceValues(d.readCluster)
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && !e.IsDir() {
			if f.Kind == layout.Log {
				return nil, false, nil
			}
			d.roof = d.roof || f.Kind == layout.RecoveryPoint || f.Kind == layout.MetaProperties || f.Kind == layout.KRaftBootstrap
		}
		d.add(e)
	}
	slices.SortFunc(d.partitions, compareDirs)
	return d, d.roof || len(d.partitions) > 0, nil
}

func (d *logDir) add(e fs.DirEntry) {
	if !vfs.IsDir(d.app.FS, d.path, e) {
		return
	}
	name, err := layout.ParseDir(e.Name())
	switch {
	case layout.ReservedDir(e.Name()):
		if err == nil {
			d.metadata = append(d.metadata, name)
		}
	case err != nil: // somebody else's
		d.others = append(d.others, otherDir{e.Name(), "unknown"})
	case name.State == layout.Live:
		d.partitions = append(d.partitions, name)
	default:
		d.others = append(d.others, otherDir{e.Name(), name.State.String()})
	}
}

func (d *logDir) dir(p layout.Dir) string {
	return filepath.Join(d.path, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
}

func (d *logDir) target(p layout.Dir) target {
	return target{Dir: p, path: d.dir(p), home: d, swept: true}
}

// logDirAt returns the log directory at path, or nil. Each is listed once in a run.
func (app *App) logDirAt(path string) *logDir {
	key := app.realPath(path)
	if _, seen := app.logDirs[key]; !seen {
		app.logDirs[key] = nil
		if d, ok, err := findLogDir(app, path); ok && err == nil {
			app.logDirs[key] = d
		}
	}
	return app.logDirs[key]
}

func (app *App) closeLogDirs() {
	for _, d := range app.logDirs {
		if d != nil && d.logs != nil {
			d.logs.Close()
		}
	}
}

// open opens the directory for reading, so that its checkpoints and metadata are read once
// for all logs. Nothing is mapped: a scan would keep every page in the process.
func (d *logDir) open() (err error) {
	if d.logs == nil {
		d.app.warnOfJournal(d.path)
		opts := seglog.DirOptions{ReadOnly: true, LookupBytes: -1, MetadataDir: d.metadataDir(), Log: d.app.broker.defaults}
		opts.Log.RetentionTime = cmp.Or(opts.Log.RetentionTime, kafkaRetention)
		d.logs, err = seglog.OpenDir(d.path, opts)
	}
	return err
}

// openTarget opens a log for reading. The caller closes it.
func (app *App) openTarget(t target) (*seglog.Log, error) {
	if !t.swept || t.Topic == brokermeta.MetadataTopic {
		return app.OpenLog(t.path)
	}
	if err := t.home.open(); err != nil {
		return nil, err
	}
	app.Verbosef("opening %s read-only", t.path)
	return t.home.logs.Partition(t.Topic, t.Partition)
}

// eachLog visits the logs that path names, and reports whether results must say which
// log they are about.
func eachLog(app *App, path string, do func(partition string, log *seglog.Log) error) (roof bool, err error) {
	s, err := app.selectWhole([]string{path}, nil)
	if err != nil {
		return false, err
	}
	err = s.each(context.Background(), func(t target, log *seglog.Log) error { return do(s.label(t), log) })
	return !s.single, cmp.Or(err, s.unread())
}

// each opens one log after the other for reading. See visit for errors.
func (s *selection) each(ctx context.Context, do func(target, *seglog.Log) error) error {
	return s.visit(ctx, func(t target) error {
		log, err := s.app.openTarget(t)
		if err != nil {
			return err
		}
		defer log.Close()
		return do(t, log)
	})
}

// visit calls do for each log. Among several, one that fails is reported and counted for
// unread, and the others go on.
func (s *selection) visit(ctx context.Context, do func(target) error) error {
	for _, t := range s.logs {
		if err := s.settle(ctx, t, do(t)); err != nil {
			return err
		}
	}
	return nil
}

// settle returns the error of one log only if it has to end the command.
func (s *selection) settle(ctx context.Context, t target, err error) error {
	if err == nil || ctx.Err() != nil {
		return interrupted(ctx)
	}
	if s.single || interrupt.ClosedPipe(err) || errors.Is(err, seglog.ErrLocked) || errors.Is(err, seglog.ErrOption) || errors.Is(err, errUsage) {
		return err
	}
	s.cannotRead(t, err)
	return nil
}

// cannotRead tells why a partition cannot be read, and returns its state. It was deleted
// if it is not there any more: a broker may be at work.
func (s *selection) cannotRead(t target, err error) (state string) {
	if _, serr := s.app.FS.Stat(t.path); errors.Is(serr, fs.ErrNotExist) {
		return layout.Deleted.String()
	}
	s.app.report(fmt.Errorf("%s: %w", t.path, err))
	if isDamage(err) || errors.Is(err, seglog.ErrNotALog) {
		s.damaged++
		return "damaged"
	}
	s.unreadable++
	return "unreadable"
}

// unread is the error of a command that could not read some of the partitions.
func (s *selection) unread() error { return s.failure("cannot be read") }

func (s *selection) failure(verb string) error {
	what := plural(int64(s.damaged+s.unreadable), "partition", "partitions") + " " + verb
	switch {
	case s.unreadable > 0:
		return errors.New(what)
	case s.damaged > 0:
		return Hint(Damagef("%s", what), "logtool verify "+s.String())
	}
	return nil
}

// object begins a JSON object about one log, which is named unless partition is "".
func (app *App) object(kind, partition string) *Object {
	obj := app.Out.Object(kind)
	if partition != "" {
		obj.Text("partition", partition)
	}
	return obj
}

// heading names the log that the next lines of text are about. A write error shows with
// those lines.
func (app *App) heading(partition string) {
	if partition != "" && !app.Out.JSON() {
		app.Out.Linef("%s", app.Out.Paint(Head, partition))
	}
}

// withPartition puts a column in front, for what is listed of a log directory.
func withPartition(roof bool, columns []Column) []Column {
	if roof {
		return append([]Column{Left("LOG")}, columns...)
	}
	return columns
}

func inPartition(roof bool, name string, cells []any) []any {
	if roof {
		return append([]any{name}, cells...)
	}
	return cells
}
