package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// pathsHelp is what the help of the tool says about arguments.
const pathsHelp = `A PATH is a log directory, a partition's directory, a file in it, a topic (data/orders),
a glob ('data/orders-*'), a list as in log.dirs (/disk1,/disk2), or a broker's
server.properties.`

// target is one log that a command works on.
type target struct {
	layout.Dir         // its topic and number, if its name tells them
	path       string  // of its directory
	file       string  // the path of one of its files, if that was named
	home       *logDir // nil for a log that lies alone
	swept      bool    // it was not named itself, but lies in a directory that was
}

func (t target) name() string {
	if t.Topic == "" {
		return t.path
	}
	return fmt.Sprintf("%s-%d", t.Topic, t.Partition)
}

func (t target) internal() bool { return t.home != nil && brokermeta.IsInternal(t.Topic) }

// selection is what the arguments of a command name.
type selection struct {
	app    *App
	args   []string
	logs   []target
	dirs   []*logDir // named as a whole
	single bool      // one log or file was named, so results need not say which

	damaged, unreadable int // logs that could not be read
}

func addTopicFlag(cmd *cobra.Command, topics *[]string) {
	cmd.Flags().StringSliceVar(topics, "topic", nil, "only this `TOPIC`, or those that match a glob; may be repeated")
	completeFlag(cmd, "topic")
}

// selectLogs finds the logs that args name and keeps those of the topics, if any are
// given. A log directory stands for all its partitions but the metadata log.
func (app *App) selectLogs(args, topics []string) (*selection, error) {
	s := &selection{app: app, args: args}
	paths, err := app.expandAll(args)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		if err := s.add(path, len(paths) > 1); err != nil {
			return nil, err
		}
	}
	seen := map[[2]string]bool{}
	s.logs = slices.DeleteFunc(s.logs, func(t target) bool {
		key := [2]string{app.realPath(t.path), t.file}
		twice := seen[key]
		seen[key] = true
		return twice
	})
	slices.SortStableFunc(s.logs, func(a, b target) int { return compareDirs(a.Dir, b.Dir) })
	s.single = len(s.dirs) == 0 && len(s.logs) == 1
	return s, s.keep(topics)
}

func compareDirs(a, b layout.Dir) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (s *selection) add(path string, several bool) error {
	info, err := s.app.FS.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		if several && s.app.logDirAt(filepath.Dir(path)) != nil {
			return nil // data/* matches the checkpoints too
		}
		t := s.app.targetAt(filepath.Dir(path))
		t.file = path
		s.logs = append(s.logs, t)
		return nil
	}
	switch d := s.app.logDirAt(path); {
	case d == nil:
		s.logs = append(s.logs, s.app.targetAt(path))
	case !slices.Contains(s.dirs, d):
		s.dirs = append(s.dirs, d)
		for _, p := range d.partitions {
			s.logs = append(s.logs, d.target(p))
		}
	}
	return nil
}

// keep drops the logs of other topics. A glob matches internal topics only if it begins
// with an underscore.
func (s *selection) keep(topics []string) error {
	matches := func(pattern string, t target) bool {
		ok, _ := filepath.Match(pattern, t.Topic)
		return ok && (!t.internal() || strings.HasPrefix(pattern, "_"))
	}
	for _, pattern := range topics {
		if !slices.ContainsFunc(s.logs, func(t target) bool { return matches(pattern, t) }) {
			return Hint(NotFoundf("there is no topic %q in %s", pattern, s), "logtool ls "+s.String())
		}
	}
	s.logs = slices.DeleteFunc(s.logs, func(t target) bool {
		return len(topics) > 0 && !slices.ContainsFunc(topics, func(pattern string) bool { return matches(pattern, t) })
	})
	return nil
}

// wholeLogs takes a file for the log that it belongs to.
func (s *selection) wholeLogs() error {
	for _, t := range s.logs {
		if t.file != "" && !isFile(t.file) {
			return fmt.Errorf("%s is a file that is no part of a log", t.file)
		}
	}
	s.logs = slices.CompactFunc(s.logs, func(a, b target) bool { return a.path == b.path })
	s.single = len(s.dirs) == 0 && len(s.logs) == 1
	return nil
}

// selectWhole is selectLogs for commands that look at whole logs.
func (app *App) selectWhole(args, topics []string) (*selection, error) {
	s, err := app.selectLogs(args, topics)
	if err != nil {
		return nil, err
	}
	return s, s.wholeLogs()
}

// selectToDelete refuses files: whoever names one does not expect others to lose records.
func (app *App) selectToDelete(args, topics []string) (*selection, error) {
	s, err := app.selectLogs(args, topics)
	if err != nil {
		return nil, err
	}
	for _, t := range s.logs {
		if t.file != "" {
			return nil, Hint(fmt.Errorf("%s is a file, and this command changes a whole log", t.file), "name "+t.path)
		}
	}
	return s, nil
}

// onePath is for commands that work on one log. It leaves what it cannot resolve to the
// command, which may create it or has better words for it.
func (app *App) onePath(arg string) (string, error) {
	s, err := app.selectWhole([]string{arg}, nil)
	switch {
	case err != nil || len(s.dirs) > 0 || len(s.logs) == 0:
		return arg, nil
	case !s.single:
		return "", UsageErrorf("%s names %d partitions: name one, such as %s", arg, len(s.logs), s.logs[0].path)
	}
	return s.logs[0].path, nil
}

// String is the arguments, ready to be typed again.
func (s *selection) String() string {
	words := make([]string, len(s.args))
	for i, arg := range s.args {
		words[i] = typed.ShellWord(arg)
	}
	return strings.Join(words, " ")
}

// label is the name of a log in results, or "" if there is only one.
func (s *selection) label(t target) string {
	if s.single {
		return ""
	}
	return t.name()
}

func (app *App) realPath(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return vfs.Resolve(app.FS, path)
}

// targetAt finds the log directory around a log, also through "." or a link.
func (app *App) targetAt(path string) target {
	t := target{path: path}
	for _, place := range []string{filepath.Clean(path), app.realPath(path)} {
		name, err := layout.ParseDir(filepath.Base(place))
		if err != nil || name.State != layout.Live {
			continue
		}
		t.Dir = name
		if d := app.logDirAt(filepath.Dir(place)); d != nil && d.roof {
			t.home = d
			break
		}
	}
	return t
}

func (app *App) expandAll(args []string) (paths []string, err error) {
	for _, arg := range args {
		more, err := app.expand(arg)
		if err != nil {
			return nil, err
		}
		paths = append(paths, more...)
	}
	return paths, nil
}

// expand returns the paths that an argument stands for: itself if it exists, or if
// nothing else fits.
func (app *App) expand(arg string) ([]string, error) {
	info, err := app.FS.Stat(arg)
	switch {
	case err == nil && !info.IsDir() && filepath.Ext(arg) == ".properties" && !isFile(arg):
		return app.readServerProperties(arg)
	case err == nil || arg == "":
		return []string{arg}, nil
	case strings.Contains(arg, ","):
		return app.expandAll(splitList(arg))
	}
	if matches, _ := filepath.Glob(arg); len(matches) > 0 {
		return matches, nil
	}
	var partitions []string
	if d := app.logDirAt(filepath.Dir(filepath.Clean(arg))); d != nil {
		for _, p := range slices.Concat(d.metadata, d.partitions) {
			if p.Topic == filepath.Base(arg) {
				partitions = append(partitions, d.dir(p))
			}
		}
	}
	if partitions == nil {
		return []string{arg}, nil
	}
	return partitions, nil
}

func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
