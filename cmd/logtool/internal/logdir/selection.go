package logdir

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// PathsHelp is the paragraph of the help that explains PATH arguments.
const PathsHelp = `A PATH is a log directory, a partition's directory, a file in it, a topic (data/orders),
a glob ('data/orders-*'), a list as in log.dirs (/disk1,/disk2), or a broker's
server.properties. Commands that only read also take a single segment with any name.`

// URLHelp is the paragraph of the help that explains URL arguments.
const URLHelp = `ls, stat, cat, dump, lookup, verify, console and bench also read a store in place: seglog's
own, or that of a Kafka cluster with Aiven's plugin. A URL names the store, a partition or
a file: s3://bucket/prefix, s3://bucket/prefix/orders-0, file:///path/orders-0.`

// Target is one log that a command works on.
type Target struct {
	layout.Dir        // topic and partition, if the directory name has them
	Path       string // the log's directory
	File       string // set if the argument named a file of the log
	Home       *Dir   // its log directory; nil for a standalone log
	Implicit   bool   // it was selected by naming its log directory, or its broker
	// Broker is set for a partition of a running broker. Path is then its URL.
	Broker *kafka.Partition

	compaction checkpoint.Compaction // of a standalone log
}

// Name is "topic-partition", or the path if the directory is not named like a partition.
func (t Target) Name() string {
	if t.Topic == "" {
		return t.Path
	}
	return fmt.Sprintf("%s-%d", t.Topic, t.Partition)
}

// Internal reports whether the log belongs to one of Kafka's internal topics.
func (t Target) Internal() bool {
	return (t.Home != nil || t.Broker != nil) && brokermeta.IsInternal(t.Topic)
}

// Selection is the set of logs that a command's arguments name.
type Selection struct {
	App    *app.App
	Args   []string
	Logs   []Target
	Dirs   []*Dir // log directories that were named
	Single bool   // exactly one log or file was named, so results need no label

	Damaged, Unreadable int // logs that could not be read

	wholeBroker bool // a broker was named without a topic
	takesAbsent bool // see SelectToRepair
	onlyLists   bool // see List
}

// AddTopicFlag adds --topic, whose values are the topics argument of Select.
func AddTopicFlag(cmd *cobra.Command, topics *[]string) {
	cmd.Flags().StringSliceVar(topics, "topic", nil, "only this `TOPIC`, or those that match a glob; may be repeated")
}

// Select finds the logs that args name, and filters them by topics unless that is empty. A log
// directory selects all its partitions except the metadata log. The partitions of brokers are refreshed.
//
// If a partition that would be selected is missing, the run ends with exit status 3.
func Select(a *app.App, args, topics []string) (*Selection, error) {
	return (&Selection{App: a, Args: args}).find(topics)
}

// List is like SelectWhole for a command that uses only some topics of a directory, and passes them to Cover.
func List(a *app.App, path string) (*Selection, error) {
	s, err := (&Selection{App: a, Args: []string{path}, onlyLists: true}).find(nil)
	if err != nil {
		return nil, err
	}
	return s, s.wholeLogs()
}

func (s *Selection) find(topics []string) (*Selection, error) {
	a := s.App
	paths, err := ExpandAll(a, s.Args)
	if err != nil {
		return nil, err
	}
	if paths, err = s.withoutLeftovers(paths); err != nil {
		return nil, err
	}
	for _, path := range paths {
		if err := s.add(path, len(paths) > 1); err != nil {
			return nil, err
		}
	}
	seen := map[[2]string]bool{}
	s.Logs = slices.DeleteFunc(s.Logs, func(t Target) bool {
		key := [2]string{realPath(a, t.Path), t.File}
		twice := seen[key]
		seen[key] = true
		return twice
	})
	slices.SortStableFunc(s.Logs, func(a, b Target) int { return compareDirs(a.Dir, b.Dir) })
	s.Single = len(s.Dirs) == 0 && len(s.Logs) == 1 && !s.wholeBroker
	if !s.onlyLists {
		s.Cover(func(topic string) bool {
			matches := func(pattern string) bool { return matchesTopic(pattern, topic, brokermeta.IsInternal(topic)) }
			return len(topics) == 0 || slices.ContainsFunc(topics, matches)
		})
	}
	if err := s.keep(topics); err != nil {
		return s, err
	}
	return s, RefreshBrokers(a, s.Logs)
}

// withoutLeftovers drops the renamed directories of deleted partitions, which a glob such as data/orders-* matches too,
// unless all arguments ask for such directories.
func (s *Selection) withoutLeftovers(paths []string) ([]string, error) {
	if !slices.ContainsFunc(s.Args, func(arg string) bool { return !strings.HasSuffix(filepath.Base(arg), "-delete") }) {
		return paths, nil
	}
	matched := len(paths)
	paths = slices.DeleteFunc(paths, func(path string) bool {
		name, err := layout.ParseDir(filepath.Base(path))
		return err == nil && name.State == layout.Deleted && !kafka.IsURL(path)
	})
	if len(paths) == 0 && matched > 0 {
		return nil, app.NotFoundf("%s matches only deleted partitions", s)
	}
	return paths, nil
}

func compareDirs(a, b layout.Dir) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (s *Selection) add(path string, several bool) error {
	if kafka.IsURL(path) {
		return s.addBroker(path)
	}
	release, err := s.App.FlattenFor(path)
	if err != nil {
		return err
	}
	info, err := s.App.FS.Stat(path)
	release()
	if err != nil && s.takesAbsent && isMissing(s.App, path) {
		s.Logs = append(s.Logs, TargetAt(s.App, path))
		return nil
	} else if err != nil {
		return ExplainAbsent(s.App, path, err)
	}
	if !info.IsDir() {
		if several && At(s.App, filepath.Dir(path)) != nil {
			return nil // data/* matches the checkpoints too
		}
		t := TargetAt(s.App, filepath.Dir(path))
		t.File = path
		s.Logs = append(s.Logs, t)
		return nil
	}
	switch d := At(s.App, path); {
	case d == nil:
		t := TargetAt(s.App, path)
		if deleted := t.deletedError(); deleted == nil {
			s.Logs = append(s.Logs, t)
		} else if several {
			leaveOutDeleted(s.App, deleted)
		} else {
			return fmt.Errorf("%s: %w", path, deleted)
		}
	case !slices.Contains(s.Dirs, d):
		s.Dirs = append(s.Dirs, d)
		for _, p := range d.Partitions {
			s.Logs = append(s.Logs, d.Target(p))
		}
	}
	return nil
}

// matchesTopic matches a glob. It matches an internal topic only if it begins with an underscore.
func matchesTopic(pattern, topic string, internal bool) bool {
	ok, _ := filepath.Match(pattern, topic)
	return ok && (!internal || strings.HasPrefix(pattern, "_"))
}

// keep drops the logs of other topics.
func (s *Selection) keep(topics []string) error {
	matches := func(pattern string, t Target) bool { return matchesTopic(pattern, t.Topic, t.Internal()) }
	for _, pattern := range topics {
		if !slices.ContainsFunc(s.Logs, func(t Target) bool { return matches(pattern, t) }) {
			var names []string
			for topic := range s.ByTopic {
				names = append(names, topic)
			}
			err := app.NotFoundf("there is no topic %q in %s", pattern, s)
			return app.Hint(app.WithNearest(err, pattern, names), "logtool ls "+s.String())
		}
	}
	s.Logs = slices.DeleteFunc(s.Logs, func(t Target) bool {
		return len(topics) > 0 && !slices.ContainsFunc(topics, func(pattern string) bool { return matches(pattern, t) })
	})
	return nil
}

// ByPattern reports whether only a glob has selected the topic of t. The glob 'data/orders-*' names orders.
func (s *Selection) ByPattern(t Target, topics []string) bool {
	if len(topics) > 0 {
		return !slices.Contains(topics, t.Topic)
	}
	matched := false
	var paths []string
	for _, arg := range s.Args {
		if isList(s.App, arg) {
			paths = append(paths, splitList(arg)...)
		} else {
			paths = append(paths, arg)
		}
	}
	for _, path := range paths {
		given, name := filepath.Base(path), filepath.Base(t.Path)
		matches, _ := filepath.Match(given, name)
		if given == name || given == t.Topic || matches && strings.HasPrefix(given, t.Topic+"-") {
			return false
		}
		matched = matched || matches || matchesTopic(given, t.Topic, false)
	}
	return matched
}

// wholeLogs replaces each selected file with the log that it belongs to.
func (s *Selection) wholeLogs() error {
	for _, t := range s.Logs {
		if t.File != "" && !IsLogFile(t.File) {
			return fmt.Errorf("%s is not a file of a log", t.File)
		}
	}
	s.Logs = slices.CompactFunc(s.Logs, func(a, b Target) bool { return a.Path == b.Path })
	s.Single = len(s.Dirs) == 0 && len(s.Logs) == 1 && !s.wholeBroker
	return nil
}

// SelectWhole is like Select, but a file selects its whole log.
func SelectWhole(a *app.App, args, topics []string) (*Selection, error) {
	s, err := Select(a, args, topics)
	if err != nil {
		return nil, err
	}
	return s, s.wholeLogs()
}

// SelectToRepair is like SelectWhole, but an argument may name a partition whose directory is absent.
func SelectToRepair(a *app.App, args, topics []string) (*Selection, error) {
	s, err := (&Selection{App: a, Args: args, takesAbsent: true}).find(topics)
	if err != nil {
		return nil, err
	}
	return s, s.wholeLogs()
}

// SelectToDelete is like Select but rejects files: a user who names one file does not expect other
// files to lose records.
func SelectToDelete(a *app.App, args, topics []string) (*Selection, error) {
	s, err := Select(a, args, topics)
	if err != nil {
		return nil, err
	}
	for _, t := range s.Logs {
		if t.File != "" {
			return nil, app.Hint(fmt.Errorf("%s is a file, and this command changes a whole log", t.File), "name "+typed.ShellWord(t.Path))
		}
	}
	return s, nil
}

// OnePath resolves the argument of a command that works on one log. It returns an argument that it
// cannot resolve unchanged: the command may create the log, or report a more specific error.
func OnePath(a *app.App, arg string) (string, error) {
	s, err := SelectWhole(a, []string{arg}, nil)
	switch {
	case app.IsDamage(err):
		return "", err
	case err != nil || len(s.Dirs) > 0 || len(s.Logs) == 0:
		return arg, nil
	case !s.Single:
		return "", app.UsageErrorf("%s matches %d partitions: pass one, such as %s", arg, len(s.Logs), s.Logs[0].Path)
	}
	return s.Logs[0].Path, nil
}

// String returns the arguments, quoted for a shell.
func (s *Selection) String() string {
	words := make([]string, len(s.Args))
	for i, arg := range s.Args {
		words[i] = typed.ShellWord(arg)
	}
	return strings.Join(words, " ")
}

// Label is the name of a log in results, or "" if there is only one.
func (s *Selection) Label(t Target) string {
	if s.Single {
		return ""
	}
	return t.Name()
}

func realPath(a *app.App, path string) string {
	if abs, err := vfs.Abs(a.FS, path); err == nil {
		path = filepath.Clean(abs)
	}
	return a.FS.Resolve(path)
}

// TargetAt returns the log at path with its enclosing log directory. It resolves "." and symbolic
// links.
func TargetAt(a *app.App, path string) Target {
	t := Target{Path: path}
	for _, place := range []string{filepath.Clean(path), realPath(a, path)} {
		name, err := layout.ParseDir(filepath.Base(place))
		if err != nil || name.State != layout.Live {
			continue
		}
		t.Dir = name
		if d := At(a, filepath.Dir(place)); d != nil && d.Marked {
			t.Home = d
			return t
		}
	}
	t.compaction = checkpoint.ReadCompaction(a.FS, path)
	return t
}

// ExpandAll replaces globs, lists, topics and server.properties with the paths that they stand for.
func ExpandAll(a *app.App, args []string) (paths []string, err error) {
	for _, arg := range args {
		more, err := expand(a, arg)
		if err != nil {
			return nil, err
		}
		paths = append(paths, more...)
	}
	return paths, nil
}

// expand returns the paths that an argument stands for. An argument that exists, or that matches
// nothing, is returned unchanged.
func expand(a *app.App, arg string) ([]string, error) {
	if kafka.IsURL(arg) {
		return []string{arg}, nil
	}
	info, err := a.FS.Stat(arg)
	switch {
	case err == nil && !info.IsDir() && filepath.Ext(arg) == ".properties" && !IsLogFile(arg):
		return readServerProperties(a, arg)
	case err == nil || arg == "":
		return []string{arg}, nil
	case isList(a, arg):
		return ExpandAll(a, splitList(arg))
	}
	d, name := At(a, filepath.Dir(filepath.Clean(arg))), filepath.Base(arg)
	if d != nil {
		d.leaveOut(func(p layout.Dir) bool {
			folder := filepath.Base(d.PartitionPath(p))
			matches, _ := filepath.Match(name, folder)
			return p.Topic == name || matches && folder != name // ExplainAbsent reports a single partition
		})
	}
	if matches, _ := filepath.Glob(arg); len(matches) > 0 {
		return matches, nil
	}
	var partitions []string
	if d != nil {
		for _, p := range slices.Concat(d.metadata, d.Partitions) {
			if p.Topic == name {
				partitions = append(partitions, d.PartitionPath(p))
			}
		}
	}
	if partitions == nil && d != nil && len(d.missingAmong(func(p layout.Dir) bool { return p.Topic == name })) > 0 {
		return nil, app.Damagef("no partition of %s is left", arg)
	}
	if partitions == nil {
		return []string{arg}, nil
	}
	return partitions, nil
}

// isList reports whether the commas in arg separate paths. They do not if they belong to the name of something that exists.
func isList(a *app.App, arg string) bool {
	comma := strings.LastIndexByte(arg, ',')
	if comma < 0 {
		return false
	}
	if end := strings.IndexAny(arg[comma:], "/"+string(filepath.Separator)); end >= 0 {
		arg = arg[:comma+end]
	}
	matches, _ := filepath.Glob(arg) // a malformed pattern matches nothing
	return len(matches) == 0 && !exists(a, arg)
}

func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// Homes returns the log directories that were named or that contain a selected log.
func (s *Selection) Homes() []*Dir {
	homes := slices.Clone(s.Dirs)
	for _, t := range s.Logs {
		if t.Home != nil && !slices.Contains(homes, t.Home) {
			homes = append(homes, t.Home)
		}
	}
	return homes
}

// WithMetadata returns the metadata logs of the named directories, followed by the selected logs.
func (s *Selection) WithMetadata() (logs []Target) {
	for _, d := range s.Dirs {
		for _, p := range d.metadata {
			logs = append(logs, d.Target(p))
		}
	}
	return append(logs, s.Logs...)
}

// ByTopic yields the logs grouped by topic. It relies on Logs being sorted by topic.
func (s *Selection) ByTopic(yield func(string, []Target) bool) {
	for rest := s.Logs; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Topic == rest[0].Topic {
			n++
		}
		if !yield(rest[0].Topic, rest[:n]) {
			return
		}
		rest = rest[n:]
	}
}
