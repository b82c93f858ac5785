package console

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/record"
)

// sendForm is the form for sending. The encoding "" of a key means text, or null if it is blank.
type sendForm struct {
	Partition  string
	Key, Value browse.Field
	Headers    []browse.Field
}

// headerName is how a form has the name of a header. A name that would not survive there is quoted as in Go.
func headerName(name string) string {
	if name == "" || name[0] == '"' || name != strings.TrimSpace(name) {
		return strconv.Quote(name)
	}
	return app.Escaped(name)
}

func (f *sendForm) record() (rec record.Record, err error) {
	rec.Key, err = f.Key.Bytes("key")
	if err != nil {
		return rec, err
	}
	rec.Value, err = f.Value.Bytes("value")
	if err != nil {
		return rec, err
	}
	for _, h := range f.Headers {
		name := strings.TrimSpace(h.Name)
		if name == "" {
			return rec, app.UsageErrorf(`a header has a value, but no name; an empty name is written ""`)
		}
		if unquoted, err := strconv.Unquote(name); err == nil && name[0] == '"' {
			name = unquoted
		}
		value, err := h.Bytes(fmt.Sprintf("header %.100q", name))
		if err != nil {
			return rec, err
		}
		rec.Headers = append(rec.Headers, record.Header{Key: name, Value: value})
	}
	return rec, nil
}

func (r *request) sendData(t *topic, form sendForm) data {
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
	form := sendForm{Value: browse.Field{Encoding: "text"}}
	if r.query.Has("offset") {
		if form, err = r.formOfRecord(t); err != nil {
			return nil, err
		}
	}
	return r.page("send", t.Name, r.sendData(t, form))
}

func (r *request) formOfRecord(t *topic) (form sendForm, err error) {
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
	form = sendForm{Partition: strconv.Itoa(int(p.Partition)), Key: browse.FieldOf(s.Key, true), Value: browse.FieldOf(s.Value, false)}
	for _, h := range s.Headers {
		f := browse.FieldOf(h.Value, true)
		f.Name = headerName(h.Key)
		form.Headers = append(form.Headers, f)
	}
	return form, nil
}

func (r *request) send() (*response, error) {
	t, err := r.topic(describe)
	if err != nil {
		return nil, err
	}
	posted := r.http.PostForm
	form := sendForm{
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
			form.Headers = append(form.Headers, browse.Field{name, texts[i], encodings[i]})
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
func (r *request) produce(topic string, form sendForm) (url string, err error) {
	c, err := r.connect()
	if err != nil {
		return "", err
	}
	rec, err := form.record()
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
