package console

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/views"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

func (r *request) sendData(t *browse.Topic, form browse.Form) data {
	form.Headers = append(slices.Clip(form.Headers), browse.Field{Encoding: "text"}, browse.Field{Encoding: "text"})
	return data{"Topic": t, "Tab": "send", "Figures": r.figures(t.Partitions...), "Send": form}
}

// sendPage shows an empty form, or one with the record that the parameters name.
func (r *request) sendPage() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	if r.broker == "" {
		return nil, errReadOnly
	}
	if !(offers{r}).SendAgain() {
		return nil, r.require(write, onTopic, t.Name)
	}
	form := browse.Form{Value: browse.Field{Encoding: "text"}}
	if r.query.Has("offset") {
		if form, err = r.formOfRecord(t); err != nil {
			return nil, err
		}
	}
	return r.page("send", t.Name, r.sendData(t, form))
}

func (r *request) formOfRecord(t *browse.Topic) (form browse.Form, err error) {
	if err := r.require(read, onTopic, t.Name); err != nil {
		return form, err
	}
	p, err := partitionIn(t, r.query.Get("partition"))
	if err != nil {
		return form, err
	}
	s, err := r.record(r.open(p), r.query.Get("offset"))
	if err != nil {
		return form, err
	}
	if r.query.Has("json") {
		return browse.FormOf(s).WithJSON(s, r.schemasFor(p.Target).Decoder(t.Name)), nil
	}
	return browse.FormOf(s), nil
}

func (r *request) send() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	posted := r.http.PostForm
	form := browse.Form{
		Partition: strings.TrimSpace(posted.Get("partition")),
		Original:  posted.Get("original"),
		Key:       browse.Field{Text: posted.Get("key"), Encoding: posted.Get("key-encoding"), Subject: posted.Get("key-subject")},
		Value:     browse.Field{Text: posted.Get("value"), Encoding: posted.Get("value-encoding"), Subject: posted.Get("value-subject")},
	}
	form.Value.Stored = posted.Get("value-stored")
	names, texts, encodings := posted["header-name"], posted["header-value"], posted["header-encoding"]
	if len(texts) != len(names) || len(encodings) != len(names) {
		return nil, app.UsageErrorf("each header needs a name, a value and an encoding")
	}
	for i, name := range names {
		if name != "" || texts[i] != "" {
			form.Headers = append(form.Headers, browse.Field{Name: name, Text: texts[i], Encoding: encodings[i]})
		}
	}
	to := strings.TrimSpace(posted.Get("topic"))
	if to == "" {
		to = t.Name
	}
	url, err := r.produce(t.Name, to, form)
	if err != nil {
		return r.refusedForm(err, "send", t.Name, r.sendData(t, form))
	}
	return redirect(url), nil
}

// produce sends one record, and returns the page that confirms it. It never creates the topic.
// `from` is the topic whose page has the form.
func (r *request) produce(from, topic string, form browse.Form) (url string, err error) {
	c, err := r.connect()
	if err == nil {
		err = r.require(write, onTopic, topic) // the server's refusal would name the right to get a producer id
	}
	if err == nil {
		form, err = form.Encoded(from, topic, r.schemasFor(logdir.Target{}))
	}
	if err != nil {
		return "", err
	}
	rec, err := form.Record()
	if err != nil {
		return "", err
	}
	t, err := c.Topic(r.ctx, topic)
	if err != nil {
		return "", err
	}
	if len(t.Partitions) == 0 {
		return "", fmt.Errorf("topic %q has no partition yet", topic)
	}
	chosen := int64(rand.N(len(t.Partitions)))
	if rec.Key != nil {
		chosen = int64(seglog.PartitionFor(rec.Key, int32(len(t.Partitions))))
	}
	if n, same := form.OriginalPartition(topic, rec.Key); same && n < len(t.Partitions) {
		chosen = int64(n)
	}
	n, err := website.Number("the partition", form.Partition, chosen, int64(len(t.Partitions)-1))
	if err != nil {
		return "", err
	}
	rec.Timestamp = r.run.Now().UnixMilli()
	builder := record.NewBuilder(record.BuilderOptions{})
	if err := builder.Append(rec); err != nil {
		return "", err
	}
	encoded, err := builder.Build()
	if err != nil {
		return "", err
	}
	batch, err := record.Parse(encoded)
	if err != nil {
		return "", err
	}
	p := t.Partitions[n]
	bases, err := p.Client.Append(r.ctx, map[*kafka.Partition][]record.Batch{p: {batch}})
	if err != nil {
		return "", err
	}
	offset := bases[p][0]
	r.logChange("send a record", "topic", topic, "partition", n, "offset", offset)
	if !r.may(read, onTopic, topic) {
		return fmt.Sprintf("/topics/%s/send?done=sent", topic), nil
	}
	return views.RecordURL(topic, int32(n), offset) + "?done=sent", nil
}
