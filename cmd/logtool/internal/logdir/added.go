package logdir

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/cluster/kafka"
)

// Added returns the partitions that the topics of s.Logs have got since Select, if the arguments name them. It does not
// change s. The partitions of brokers are refreshed.
func (s *Selection) Added() ([]Target, error) {
	now := &Selection{App: s.App}
	for _, d := range s.Dirs {
		if err := now.addMatches(d.Path, "*"); err != nil {
			return nil, err
		}
	}
	for _, arg := range s.Args {
		if err := now.addAgain(arg); err != nil {
			return nil, err
		}
	}
	topics, known := map[string]bool{}, map[string]bool{}
	for _, t := range s.Logs {
		topics[t.Topic], known[t.Name()] = true, true
	}
	added := slices.DeleteFunc(now.Logs, func(t Target) bool {
		old := known[t.Name()] || !topics[t.Topic]
		known[t.Name()] = true
		return old
	})
	return added, RefreshBrokers(s.App, added)
}

// addAgain adds the partitions that a URL, a topic, a glob or a list of them names now.
func (s *Selection) addAgain(arg string) error {
	if kafka.IsURL(arg) {
		return s.addBroker(arg)
	}
	if _, err := s.App.FS.Stat(arg); err == nil {
		return nil
	}
	if !strings.Contains(arg, ",") {
		parents, _ := filepath.Glob(filepath.Dir(filepath.Clean(arg))) // Select has accepted the pattern
		if parents == nil {
			parents = []string{filepath.Dir(filepath.Clean(arg))}
		}
		for _, parent := range parents {
			if err := s.addMatches(parent, filepath.Base(arg)); err != nil {
				return err
			}
		}
		return nil
	}
	for _, item := range splitList(arg) {
		if err := s.addAgain(item); err != nil {
			return err
		}
	}
	return nil
}

// addMatches lists a log directory again, and adds the partitions of a topic, or those whose names match a glob.
func (s *Selection) addMatches(path, name string) error {
	if info, err := s.App.FS.Stat(path); err != nil || !info.IsDir() {
		return nil // the logs in it report that it is gone
	}
	d, ok, err := Find(s.App, path)
	if !ok {
		return err
	}
	for _, p := range d.Partitions {
		if matches, _ := filepath.Match(name, filepath.Base(d.PartitionPath(p))); matches || p.Topic == name {
			s.Logs = append(s.Logs, Target{Dir: p, Path: d.PartitionPath(p), Home: At(s.App, path)})
		}
	}
	return nil
}
