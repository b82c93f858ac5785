package selection

import (
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
)

// Added returns the partitions that the topics of s.Logs have got since Select, if the arguments name them. It does not
// change s. The partitions of brokers are refreshed.
func (s *Selection) Added() ([]logdir.Target, error) {
	topics, known := map[string]bool{}, map[string]bool{}
	for _, t := range s.Logs {
		topics[t.Topic], known[t.Name()] = true, true
	}
	now := &Selection{App: s.App}
	for _, d := range s.Dirs {
		if err := now.addMatches(d.Path, "*", topics); err != nil {
			return nil, err
		}
	}
	for _, arg := range s.Args {
		if err := now.addAgain(arg, topics); err != nil {
			return nil, err
		}
	}
	added := slices.DeleteFunc(now.Logs, func(t logdir.Target) bool {
		old := known[t.Name()] || !topics[t.Topic]
		known[t.Name()] = true
		return old
	})
	return added, RefreshBrokers(s.App, added)
}

// addAgain adds the partitions that a URL, a topic, a glob or a list of them names now.
func (s *Selection) addAgain(arg string, topics map[string]bool) error {
	if kafka.IsURL(arg) {
		return s.addBroker(arg)
	}
	if _, err := s.App.FS.Stat(arg); err == nil {
		return nil
	}
	if !isList(s.App, arg) {
		parents, _ := filepath.Glob(filepath.Dir(filepath.Clean(arg))) // Select has accepted the pattern
		if parents == nil {
			parents = []string{filepath.Dir(filepath.Clean(arg))}
		}
		for _, parent := range parents {
			if err := s.addMatches(parent, filepath.Base(arg), topics); err != nil {
				return err
			}
		}
		return nil
	}
	for _, item := range logdir.SplitList(arg) {
		if err := s.addAgain(item, topics); err != nil {
			return err
		}
	}
	return nil
}

// addMatches lists a log directory again, and adds the partitions of a topic, or those whose names match a glob.
// It warns of those that are lost, if they belong to the given topics.
func (s *Selection) addMatches(path, name string, topics map[string]bool) error {
	if info, err := s.App.FS.Stat(path); err != nil || !info.IsDir() {
		return nil // the logs in it report that it is gone
	}
	d, ok, err := logdir.Find(s.App, path)
	if !ok {
		return err
	}
	named := func(p layout.Dir) bool {
		matches, _ := filepath.Match(name, filepath.Base(d.PartitionPath(p)))
		return matches || p.Topic == name
	}
	d.LeaveOut(func(p layout.Dir) bool { return topics[p.Topic] && named(p) })
	for _, p := range d.Partitions {
		if named(p) {
			s.Logs = append(s.Logs, logdir.Target{Dir: p, Path: d.PartitionPath(p), Home: logdir.At(s.App, path)})
		}
	}
	return nil
}
