package serve

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/server"
)

// The keys of KAFKA_CREATE_TOPICS and KAFKA_CREATE_TOPICS_SEPARATOR, which the wurstmeister image introduced.
const (
	createTopicsKey    = "create.topics"
	topicsSeparatorKey = "create.topics.separator"
)

// startTopic is a topic that must exist before the first client is served.
type startTopic struct {
	name       string
	partitions int32 // 0 means num.partitions
	settings   map[string]string
}

// parseStartTopics combines --topic with the variable.
func (s *serve) parseStartTopics() error {
	s.topics = nil
	for _, arg := range s.topicFlags {
		if strings.Count(arg, ":") > 1 {
			return app.UsageErrorf("--topic %q, want NAME[:PARTITIONS]", arg)
		}
		if err := s.addStartTopic(arg); err != nil {
			return app.UsageErrorf("--topic %q: %v", arg, err)
		}
	}
	v := s.variables
	list, separator := v.values[createTopicsKey], v.values[topicsSeparatorKey]
	v.take(createTopicsKey)
	v.take(topicsSeparatorKey)
	// With the usual separator, "a:1:1:compact,delete" would name a topic delete.
	list = strings.NewReplacer(":compact,delete", ":compact+delete", ":delete,compact", ":compact+delete").Replace(list)
	if separator == `$'\n'` || separator == `\n` { // as the documentation of that image writes a newline
		separator = "\n"
	}
	for item := range strings.FieldsSeq(strings.ReplaceAll(list, cmp.Or(separator, ","), " ")) {
		if err := s.addStartTopic(item); err != nil {
			return app.UsageErrorf("%s has %q: %v", variableOf(createTopicsKey), item, err)
		}
	}
	return nil
}

// addStartTopic parses NAME[:PARTITIONS[:REPLICAS[:POLICY]]].
func (s *serve) addStartTopic(text string) error {
	fields := strings.Split(strings.TrimSpace(text), ":")
	if len(fields) > 4 {
		return fmt.Errorf("want NAME[:PARTITIONS[:REPLICAS[:POLICY]]]")
	}
	fields = append(fields, "", "", "")
	t := startTopic{name: fields[0]}
	if err := layout.CheckTopic(t.name); err != nil {
		return err
	}
	if brokermeta.IsInternal(t.name) {
		return fmt.Errorf("the server creates its internal topics itself")
	}
	var numbers [2]int64
	for i, what := range []string{"partitions", "replicas"} {
		if fields[i+1] == "" {
			continue
		}
		n, err := strconv.ParseInt(fields[i+1], 10, 32)
		if err != nil || n < 1 {
			return fmt.Errorf("the number of %s is %q, want 1 or more", what, fields[i+1])
		}
		numbers[i] = n
	}
	t.partitions = int32(numbers[0])
	if numbers[1] > 1 {
		s.app.Warnf("topic %s asks for %d replicas, and gets one", t.name, numbers[1])
	}
	if policy := strings.ReplaceAll(fields[3], "+", ","); policy != "" {
		t.settings = map[string]string{"cleanup.policy": policy}
		if _, err := seglog.OptionsFromProperties(seglog.Options{}, t.settings); err != nil {
			return err
		}
	}
	s.topics = append(s.topics, t)
	return nil
}

// createStartTopics leaves a topic that exists as it is.
func (s *serve) createStartTopics(dir *seglog.Dir, srv *server.Server, config server.Config) error {
	existing := dir.Topics()
	for _, t := range s.topics {
		if slices.Contains(existing, t.name) || len(dir.LostPartitions(t.name)) > 0 { // health reports a lost one
			continue
		}
		if err := srv.CreateTopic(t.name, cmp.Or(t.partitions, config.Server.Partitions, 1), t.settings); err != nil {
			return fmt.Errorf("create the topic %s: %w", t.name, err)
		}
		existing = append(existing, t.name)
	}
	return nil
}
