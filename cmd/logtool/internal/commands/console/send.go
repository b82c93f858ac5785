package console

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/record"
)

func (r *request) sendData(t *topic, form browse.Form) data {
	form.Headers = append(slices.Clip(form.Headers), browse.Field{Encoding: "text"}, browse.Field{Encoding: "text"})
	return data{"Topic": t, "Tab": "send", "Figures": r.figures(t.Partitions...), "Send": form}
}

// sendPage shows an empty form, or one with the record that the parameters name.
func (r *request) sendPage() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	if r.live == nil {
		return nil, errReadOnly
	}
	form := browse.Form{Value: browse.Field{Encoding: "text"}}
	if r.query.Has("offset") {
		if form, err = r.formOfRecord(t); err != nil {
			return nil, err
		}
	}
	return r.page("send", t.Name, r.sendData(t, form))
}

func (r *request) formOfRecord(t *topic) (form browse.Form, err error) {
	if err := r.require(read, onTopic, t.Name); err != nil {
		return form, err
	}
	p, err := t.partition(r.query.Get("partition"))
	if err != nil {
		return form, err
	}
	s, err := r.record(r.open(p), r.query.Get("offset"))
	if err != nil {
		return form, err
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
		Key:       browse.Field{Text: posted.Get("key"), Encoding: posted.Get("key-encoding")},
		Value:     browse.Field{Text: posted.Get("value"), Encoding: posted.Get("value-encoding")},
	}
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
	url, err := r.produce(to, form)
	if err != nil {
		return r.refusedForm(err, "send", t.Name, r.sendData(t, form))
	}
	return redirect(url), nil
}

// produce sends one record, and returns the page that confirms it. It never creates the topic.
func (r *request) produce(topic string, form browse.Form) (url string, err error) {
	c, err := r.connect()
	if err == nil {
		err = r.require(kmsg.ACLOperationWrite, onTopic, topic) // the server's refusal would name the right to get a producer id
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
	n, err := number("the partition", form.Partition, chosen, int64(len(t.Partitions)-1))
	if err != nil {
		return "", err
	}
	rec.Timestamp = r.run.Now().UnixMilli()
	builder := record.NewBuilder(record.BuilderOptions{})
	if err := builder.Append(rec); err != nil {
		return "", err
	}
	batch, err := builder.Build()
	if err != nil {
		return "", err
	}
	at, err := t.Partitions[n].Append(r.ctx, batch)
	if err != nil {
		return "", err
	}
	r.logChange("send a record", "topic", topic, "partition", n, "offset", at.BaseOffset)
	if !r.may(read, onTopic, topic) {
		return fmt.Sprintf("/topics/%s/send?done=sent", topic), nil
	}
	return recordURL(topic, int32(n), at.BaseOffset) + "?done=sent", nil
}
