package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/server/access"
)

const pageRows = browse.PageRows

func (r *request) figures(partitions ...*browse.Partition) browse.Figures {
	for _, p := range partitions {
		r.open(p)
	}
	return r.counting.Sum(r.ctx, partitions)
}

// settings returns the settings of a topic, sorted by name, or nil if they are unknown.
func (r *request) settings(t *browse.Topic) (all []kafka.Setting, err error) {
	if err := r.require(describeConfigs, onTopic, t.Name); err != nil {
		return nil, err
	}
	first := t.Partitions[0]
	if first.Broker != nil {
		byTopic, err := first.Broker.Client.Settings(r.ctx, t.Name)
		return byTopic[t.Name], err
	}
	values, own := r.propertiesOf(t), map[string]string{}
	if dir := r.dirOf(t); dir != nil {
		own = dir.TopicSettings(t.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value, isOwn := own[name]
		all = append(all, kafka.Setting{Name: name, Value: cmp.Or(value, values[name]), Own: isOwn})
	}
	return all, nil
}

// dirOf returns the directory that knows the settings of a topic, or nil.
func (r *request) dirOf(t *browse.Topic) *seglog.Dir {
	if home := t.Partitions[0].Home; r.live != nil {
		return r.live.Dir
	} else if home != nil && home.Open() == nil {
		return home.Logs
	}
	return nil
}

func (r *request) propertiesOf(t *browse.Topic) map[string]string {
	if dir := r.dirOf(t); dir != nil {
		return dir.TopicProperties(t.Name)
	}
	return nil
}

// listedTopics returns the topics that the filter of a list selects, and the number of hidden internal ones.
func (r *request) listedTopics() (listed []*browse.Topic, hidden int, err error) {
	all, err := r.topics()
	filter := strings.ToLower(strings.TrimSpace(r.query.Get("filter")))
	for _, t := range all {
		switch {
		case !strings.Contains(strings.ToLower(t.Name), filter):
		case t.Internal && !r.query.Has("internal") && len(all) > 1:
			hidden++
		default:
			listed = append(listed, t)
		}
	}
	return listed, hidden, err
}

// firstPage leads to what the console's PATH names: a partition, a topic, or else the list of topics.
func (r *request) firstPage() (*response, error) {
	if r.live != nil {
		return redirect("/topics"), nil
	}
	all, _ := r.topics() // the list of topics shows the error
	if len(all) != 1 || all[0].Partitions[0].Implicit {
		return redirect("/topics"), nil
	}
	if p := all[0].Partitions[0]; len(all[0].Partitions) == 1 && p.Broker == nil {
		return redirect(p.URL()), nil
	}
	if !r.may(read, onTopic, all[0].Name) {
		return redirect(all[0].URL() + "/partitions"), nil
	}
	return redirect(all[0].URL()), nil
}

func (r *request) topicsPage() (*response, error) {
	listed, hidden, err := r.listedTopics()
	if err != nil {
		return nil, err
	}
	type row struct {
		*browse.Topic
		browse.Figures
		Policy string
	}
	var rows []row
	from, to, pager := website.Paged(r.http, "page", len(listed), pageRows)
	for _, t := range listed[from:to] {
		row := row{Topic: t, Figures: r.figures(t.Partitions...)}
		settings, _ := r.settings(t) // the page of the settings has the reason
		for _, s := range settings {
			if s.Name == "cleanup.policy" {
				row.Policy = s.Value
			}
		}
		rows = append(rows, row)
	}
	partitions := 0
	for _, t := range listed {
		partitions += len(t.Partitions)
	}
	return r.page("topics", "Topics", data{"Rows": rows, "Pager": pager, "Hidden": hidden, "Partitions": partitions})
}

// topicPage renders one of the tabs of a topic.
func (r *request) topicPage(t *browse.Topic, tab string, d data) (*response, error) {
	d["Topic"], d["Tab"], d["Figures"] = t, tab, r.figures(t.Partitions...)
	return r.page(tab, t.Name, d)
}

func (r *request) partitionsPage() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	type row struct {
		P *browse.Partition
		browse.Figures
	}
	var rows []row
	from, to, pager := website.Paged(r.http, "page", len(t.Partitions), pageRows)
	for _, p := range t.Partitions[from:to] {
		rows = append(rows, row{p, r.figures(p)})
	}
	return r.topicPage(t, "partitions", data{"Rows": rows, "Pager": pager})
}

func (r *request) settingsPage() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	settings, err := r.settings(t)
	if err != nil {
		r.notef("%v", err)
	}
	return r.topicPage(t, "settings", data{"Settings": settings, "CanBeEmptied": r.canBeEmptied(t), "Incarnation": t.Incarnation(r.run)})
}

func (r *request) newTopicPage() (*response, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	if !(offers{r}).CreateTopic() {
		return nil, r.require(create, onCluster, access.Cluster)
	}
	return r.page("new-topic", "New topic", data{})
}

func (r *request) createTopic() (*response, error) {
	c, err := r.connect()
	if err != nil {
		return nil, err
	}
	name := strings.TrimSpace(r.http.PostFormValue("name"))
	partitions, err := website.Number("the number of partitions", strings.TrimSpace(r.http.PostFormValue("partitions")), -1, math.MaxInt32)
	settings := map[string]string{}
	for line := range strings.Lines(r.http.PostFormValue("settings")) {
		if key, value, found := strings.Cut(line, "="); found {
			settings[strings.TrimSpace(key)] = strings.TrimSpace(value)
		} else if line = strings.TrimSpace(line); line != "" {
			err = app.UsageErrorf("the setting %.100q has no value, want KEY=VALUE", line)
		}
	}
	if err == nil {
		_, err = c.CreateTopic(r.ctx, name, int32(partitions), -1, settings)
	}
	if err != nil {
		return r.refusedForm(err, "new-topic", "New topic", data{})
	}
	r.logChange("create a topic", "topic", name)
	return redirect("/topics/" + name), nil
}

func (r *request) deleteTopic() (*response, error) {
	c, err := r.connect()
	if err != nil {
		return nil, err
	}
	name := r.http.PathValue("topic")
	if strings.TrimSpace(r.http.PostFormValue("confirm")) != name {
		return nil, app.UsageErrorf("nothing was deleted: type the name of the topic, %.249q, to confirm", name)
	}
	t, err := c.Topic(r.ctx, name)
	if err == nil && r.http.PostForm.Has("of") { // a script may omit it
		err = r.requireSameTopic()
	}
	if err == nil {
		err = c.DeleteTopic(r.ctx, t)
	}
	if err != nil {
		return nil, err
	}
	r.logChange("delete a topic", "topic", name)
	return redirect("/topics"), nil
}

// requireSameTopic refuses a form that was loaded for an earlier topic of the same name.
func (r *request) requireSameTopic() error {
	t, err := r.topic(remove)
	if err == nil && r.http.PostFormValue("of") != t.Incarnation(r.run) {
		return fmt.Errorf("%w: the topic was deleted and created again", errOutdated)
	}
	return err
}
