// Package selection resolves the PATH arguments of logtool to logs, and visits them.
package selection

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// PathsHelp is the paragraph of the help that explains PATH arguments.
const PathsHelp = `A PATH is a log directory, a partition's directory, a file in it, a topic (data/orders),
a glob ('data/orders-*'), a list as in log.dirs (/disk1,/disk2), or a broker's
server.properties. Commands that only read also take a single segment with any name.`

// URLHelp is the paragraph of the help that explains URL arguments.
const URLHelp = `ls, stat, cat, dump, lookup, verify, console and bench also read a store in place: seglog's
own, or that of a Kafka cluster with Aiven's plugin. A URL names the store, a partition or
a file: s3://bucket/prefix, s3://bucket/prefix/orders-0, file:///path/orders-0.`

// Selection is the set of logs that a command's arguments name.
type Selection struct {
	App    *app.App
	Args   []string
	Logs   []logdir.Target
	Dirs   []*logdir.Dir // log directories that were named
	Single bool          // exactly one log or file was named, so results need no label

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
	s.Logs = slices.DeleteFunc(s.Logs, func(t logdir.Target) bool {
		key := [2]string{logdir.RealPath(a, t.Path), t.File}
		twice := seen[key]
		seen[key] = true
		return twice
	})
	slices.SortStableFunc(s.Logs, func(a, b logdir.Target) int { return logdir.CompareDirs(a.Dir, b.Dir) })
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
	if err != nil && s.takesAbsent && logdir.IsMissing(s.App, path) {
		s.Logs = append(s.Logs, logdir.TargetAt(s.App, path))
		return nil
	} else if err != nil {
		return logdir.ExplainAbsent(s.App, path, err)
	}
	if !info.IsDir() {
		if several && logdir.At(s.App, filepath.Dir(path)) != nil {
			return nil // data/* matches the checkpoints too
		}
		t := logdir.TargetAt(s.App, filepath.Dir(path))
		t.File = path
		s.Logs = append(s.Logs, t)
		return nil
	}
	switch d := logdir.At(s.App, path); {
	case d == nil:
		t := logdir.TargetAt(s.App, path)
		if deleted := t.DeletedError(); deleted == nil {
			s.Logs = append(s.Logs, t)
		} else if several {
			logdir.LeaveOutDeleted(s.App, deleted)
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
	matches := func(pattern string, t logdir.Target) bool { return matchesTopic(pattern, t.Topic, t.Internal()) }
	for _, pattern := range topics {
		if !slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return matches(pattern, t) }) {
			var names []string
			for topic := range s.ByTopic {
				names = append(names, topic)
			}
			err := app.NotFoundf("there is no topic %q in %s", pattern, s)
			return app.Hint(app.WithNearest(err, pattern, names), "logtool ls "+s.String())
		}
	}
	s.Logs = slices.DeleteFunc(s.Logs, func(t logdir.Target) bool {
		return len(topics) > 0 && !slices.ContainsFunc(topics, func(pattern string) bool { return matches(pattern, t) })
	})
	return nil
}

// ByPattern reports whether only a glob has selected the topic of t. The glob 'data/orders-*' names orders.
func (s *Selection) ByPattern(t logdir.Target, topics []string) bool {
	if len(topics) > 0 {
		return !slices.Contains(topics, t.Topic)
	}
	matched := false
	var paths []string
	for _, arg := range s.Args {
		if isList(s.App, arg) {
			paths = append(paths, logdir.SplitList(arg)...)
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
		if t.File != "" && !ondisk.IsLogFile(t.File) {
			return fmt.Errorf("%s is not a file of a log", t.File)
		}
	}
	s.Logs = slices.CompactFunc(s.Logs, func(a, b logdir.Target) bool { return a.Path == b.Path })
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
func (s *Selection) Label(t logdir.Target) string {
	if s.Single {
		return ""
	}
	return t.Name()
}

// Homes returns the log directories that were named or that contain a selected log.
func (s *Selection) Homes() []*logdir.Dir {
	homes := slices.Clone(s.Dirs)
	for _, t := range s.Logs {
		if t.Home != nil && !slices.Contains(homes, t.Home) {
			homes = append(homes, t.Home)
		}
	}
	return homes
}

// WithMetadata returns the metadata logs of the named directories, followed by the selected logs.
func (s *Selection) WithMetadata() (logs []logdir.Target) {
	for _, d := range s.Dirs {
		for _, p := range d.Metadata {
			logs = append(logs, d.Target(p))
		}
	}
	return append(logs, s.Logs...)
}

// ByTopic yields the logs grouped by topic. It relies on Logs being sorted by topic.
func (s *Selection) ByTopic(yield func(string, []logdir.Target) bool) {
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

// Cover gives the run exit status 3 if the named directories lack a partition of a wanted topic. Select does that itself.
func (s *Selection) Cover(wanted func(topic string) bool) {
	for _, d := range s.Dirs {
		d.LeaveOut(func(p layout.Dir) bool { return wanted(p.Topic) })
	}
}

// Lost returns the partitions of the wanted topics that the named directories list and lack, with their topic ids.
func (s *Selection) Lost(wanted func(topic string) bool) map[layout.Dir][16]byte {
	lost := map[layout.Dir][16]byte{}
	for _, d := range s.Dirs {
		absent := d.ListedButAbsent(func(p layout.Dir) bool { return wanted(p.Topic) })
		if len(absent) == 0 {
			continue
		}
		list, _ := partitionlist.Read(d.App.FS, d.Path) // ListedButAbsent has read it too
		for _, p := range absent {
			lost[p] = list.Get(filepath.Base(d.PartitionPath(p))).TopicID
		}
	}
	return lost
}

// SelectToRewrite selects the logs to compact, pack or erase from. A whole log directory requires --topic.
func SelectToRewrite(a *app.App, args, topics []string, verb string) (*Selection, error) {
	s, err := SelectToDelete(a, args, topics)
	switch {
	case errors.Is(err, app.ErrNotFound) && len(args) == 1 && logdir.TargetAt(a, args[0]).Topic != "":
		return nil, app.UsageErrorf("--topic needs a log directory, but %s is a partition", args[0])
	case err != nil:
		return nil, err
	case len(s.Dirs) > 0 && len(topics) == 0:
		return nil, app.UsageErrorf("%s is a log directory: select the topics to %s with --topic", s, verb)
	}
	return s, nil
}
