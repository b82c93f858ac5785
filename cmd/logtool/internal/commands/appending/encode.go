package appending

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// subjects holds the flags with which append encodes JSON.
type subjects struct {
	key, value string
	registry   decoding.Flags
}

func (s *subjects) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.value, "subject", "", "encode JSON values with the schema of this `SUBJECT[@VERSION][#MESSAGE]`")
	cmd.Flags().StringVar(&s.key, "key-subject", "", "the same for keys: `SUBJECT[@VERSION][#MESSAGE]`")
	app.CompleteFlag(cmd, "subject")
	app.CompleteFlag(cmd, "key-subject")
	s.registry.Add(cmd.Flags(), "")
}

// encoders finds the schemas for the log or the topic at dir, which need not exist yet. `wait` returns when
// nothing else uses the connection to a broker.
func (s *subjects) encoders(cmd *cobra.Command, a *app.App, dir string, wait func()) (e encoders, err error) {
	if err := app.RefuseEmpty("a subject", "subject", "key-subject")(cmd, nil); err != nil {
		return e, err
	}
	schemas, err := s.registry.Open(a)
	switch {
	case err != nil:
		return e, err
	case s.key+s.value == "" && s.registry.Named():
		return e, app.UsageErrorf("--registry needs --subject or --key-subject")
	}
	place, topic, err := placeOf(a, dir, wait)
	if err != nil {
		return e, err
	}
	source := schemas.Source(cmd.Context(), a, place)
	source.Patience = decoding.CommandPatience
	source.OnRetry = func(err error) { a.Warnf("%v; trying again", err) }
	e = encoders{target: source.Decoder(topic), warnOnce: a.WarnOnce, checked: map[checkedID]bool{}}
	typed := cmd.Flag("input").Value.String() == "json"
	if s.key != "" {
		e.key, err = source.Encoder(s.key, typed)
	}
	if s.value != "" && err == nil {
		e.value, err = source.Encoder(s.value, typed)
	}
	return e, err
}

// placeOf returns where the schemas of a log are, and its topic.
func placeOf(a *app.App, dir string, wait func()) (place decoding.Place, topic string, err error) {
	if !kafka.IsURL(dir) {
		return decoding.Beside(a, logdir.Target{Path: dir}, nil), topicOf(filepath.Base(dir)), nil
	}
	u, err := kafka.ParseURL(dir)
	if err != nil {
		return place, "", app.UsageErrorf("%w", err)
	}
	place.Open = func(ctx context.Context) (logreader.Reader, func(), error) {
		wait()
		c, _, err := brokerclient.Connect(a, dir)
		if err != nil {
			return nil, nil, err
		}
		return decoding.OnBroker(a, c).Open(ctx)
	}
	return place, topicOf(u.Topic), nil
}

// topicOf takes the name of a topic or of a partition.
func topicOf(name string) string {
	if d, err := layout.ParseDir(name); err == nil {
		return d.Topic
	}
	return name
}

// decodedValue is what cat -o json adds about a value.
type decodedValue struct {
	JSON    json.RawMessage `json:"decoded"`
	Error   json.RawMessage `json:"decode_error"`
	Doubt   string          `json:"decode_doubt"`
	Loss    string          `json:"decode_loss"`
	ID      int             `json:"schema_id"`
	GUID    string          `json:"schema_guid"`
	Subject string          `json:"schema_subject"`
	Version int             `json:"schema_version"`
	Name    string          `json:"schema_name"`
}

// decodedKey is the same about a key.
type decodedKey struct {
	JSON    json.RawMessage `json:"decoded_key"`
	Error   json.RawMessage `json:"key_decode_error"`
	Doubt   string          `json:"key_decode_doubt"`
	Loss    string          `json:"key_decode_loss"`
	ID      int             `json:"key_schema_id"`
	GUID    string          `json:"key_schema_guid"`
	Subject string          `json:"key_schema_subject"`
	Version int             `json:"key_schema_version"`
	Name    string          `json:"key_schema_name"`
}

// encoders encodes the keys and values that have a subject, and checks the schema ids of the others.
type encoders struct {
	key, value decoding.Encoder // nil where there is no subject
	target     *decoding.Decoder
	warnOnce   func(format string, args ...any)
	checked    map[checkedID]bool
}

type checkedID struct {
	side decoding.Side
	id   schema.ID
}

func (e *encoders) encodes() bool { return e.key != nil || e.value != nil }

// encode leaves null as it is.
func (e *encoders) encode(r record.Record) (record.Record, error) {
	if !e.encodes() {
		return r, nil
	}
	return e.encodeDecoded(r, decodedKey{}, decodedValue{})
}

// encodeDecoded is encode for a record that cat has printed.
func (e *encoders) encodeDecoded(r record.Record, key decodedKey, value decodedValue) (record.Record, error) {
	if err := e.encodeSide(&r, decoding.Key, e.key, decodedValue(key)); err != nil {
		return r, err
	}
	err := e.encodeSide(&r, decoding.Value, e.value, value)
	return r, err
}

// encodeSide removes a record header that names the earlier schema.
func (e *encoders) encodeSide(r *record.Record, side decoding.Side, encode decoding.Encoder, d decodedValue) error {
	if encode == nil {
		return e.checkKept(r, side, d)
	}
	in := schema.Input{JSON: *side.Of(r)}
	if d.JSON != nil {
		in = schema.Input{JSON: d.JSON, Decoded: true, Stored: side.Framed(r), Name: d.Name, Loss: d.Loss}
	}
	_, _, framed := schema.CutHeader(side.Framed(r))
	if d.Error != nil || framed && in.JSON != nil && !in.Decoded && !json.Valid(in.JSON) {
		return fmt.Errorf("the %s was not decoded, so it cannot be encoded", side)
	}
	r.Headers = slices.DeleteFunc(r.Headers, func(h record.Header) bool { return h.Key == side.Header() })
	if in.JSON == nil {
		return nil
	}
	b, warning, err := encode(in)
	if err != nil {
		return fmt.Errorf("the %s %w", side, err)
	}
	if warning != "" {
		e.warnOnce("a %s %s", side, warning)
	}
	if d.Doubt != "" {
		e.warnOnce("a %s is encoded from JSON that is in doubt: %.500s", side, d.Doubt)
	}
	*side.Of(r) = b
	return nil
}

// checkKept checks that stored bytes with a schema id mean the same in their new log. If the other side is encoded,
// a difference is an error. A plain copy gets a warning, from the first record of each schema.
func (e *encoders) checkKept(r *record.Record, side decoding.Side, d decodedValue) error {
	if *side.Of(r) == nil || !e.encodes() && (d.JSON == nil || d.ID == 0 && d.GUID == "") {
		return nil
	}
	stored := side.Framed(r)
	id, _, framed := schema.CutHeader(stored)
	if !framed || e.checked[checkedID{side, id}] {
		return nil
	}
	flag := "--subject"
	if side == decoding.Key {
		flag = "--key-subject"
	}
	switch {
	case d.Error != nil:
		return fmt.Errorf("the %s was not decoded, and its schema id %v may mean something else here", side, id)
	case d.JSON == nil:
		if len(stored) != decoding.NumberBytes {
			e.warnOnce("a %s seems to have a schema id, which is stored unchanged; see %s", side, flag)
		}
		return nil
	case !e.encodes():
		e.checked[checkedID{side, id}] = true
	}
	here := e.target.Framed(side, stored)
	var difference string
	switch {
	case here.Err != nil:
		difference = fmt.Sprintf("cannot be decoded here (%v)", here.Err)
	case here.JSON == nil: // there is no registry
		return nil
	case !schema.SameJSON(here.JSON, d.JSON):
		difference = fmt.Sprintf("reads as %.100s here", here.JSON)
	case d.Name != "" && here.Name != d.Name:
		difference = fmt.Sprintf("has the type %.100q here", here.Name)
	default:
		return nil
	}
	err := fmt.Errorf("with its schema id %v, the %s %.100s %s; %s encodes it again", id, side, d.JSON, difference, flag)
	if e.encodes() {
		return err
	}
	e.warnOnce("%v", err)
	return nil
}
