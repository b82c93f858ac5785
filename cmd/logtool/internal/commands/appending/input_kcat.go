package appending

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/seglog/seglog/record"
)

// isKcat reports whether a line is an object of kcat -J, which calls the value "payload".
func isKcat(text []byte) bool {
	if !bytes.Contains(text, []byte(`payload"`)) || !isValidJSON(text) { // a search for a quote would stop too often
		return false
	}
	text = bytes.TrimSpace(text)
	for members := itemsOf(text); text[0] == '{' && members.more(); members.next() {
		if name, _ := unquoteCopy(members.next()); bytes.EqualFold(name, []byte("payload")) {
			return true
		}
	}
	return false
}

// kcatRecord is a line of kcat -J.
type kcatRecord struct {
	Time         json.RawMessage `json:"ts"`
	Key          jsonText        `json:"key"`
	Payload      jsonText        `json:"payload"`
	Headers      kcatHeaders     `json:"headers"`
	KeyError     *string         `json:"key_error"`
	PayloadError *string         `json:"payload_error"`

	// Ignored fields, which say where the record came from.
	Topic, Partition, Offset, Broker, Tstype json.RawMessage
	KeySchemaID                              json.RawMessage `json:"key_schema_id"`
	ValueSchemaID                            json.RawMessage `json:"value_schema_id"`
}

func (in *kcatRecord) setMember(name, value []byte) (known bool, err error) {
	switch string(name) {
	case `"ts"`:
		in.Time = value
	case `"key"`:
		err = in.Key.UnmarshalJSON(value)
	case `"payload"`:
		err = in.Payload.UnmarshalJSON(value)
	case `"headers"`:
		err = in.Headers.UnmarshalJSON(value)
	case `"topic"`, `"partition"`, `"offset"`, `"broker"`, `"tstype"`:
	default:
		return false, nil
	}
	return true, err
}

// decodeKcat parses a line of kcat -J. kcat copies binary data into its strings, so the line need not be UTF-8.
func (l *jsonLine) decodeKcat(text []byte) error {
	var in kcatRecord
	if err := unmarshalObject(text, &in); err != nil {
		return fmt.Errorf("it has a payload, but is not a record of kcat -J: %w", err)
	}
	if cause := cmp.Or(in.KeyError, in.PayloadError); cause != nil { // kcat then prints null, which is no tombstone
		return fmt.Errorf("kcat could not decode the record: %.300q", *cause)
	}
	timestamp, err := jsonTime(in.Time)
	l.record, l.timed = record.Record{Timestamp: timestamp, Key: in.Key, Value: in.Payload, Headers: in.Headers}, in.Time != nil
	return err
}

// kcatHeaders is a list in which names and values alternate, as kcat prints it, or an object, as its help
// describes it.
type kcatHeaders []record.Header

func (all *kcatHeaders) UnmarshalJSON(text []byte) error {
	if text[0] != '[' && text[0] != '{' && string(text) != "null" {
		return errors.New("headers: want a list of names and values")
	}
	for list := itemsOf(text); list.more(); {
		var name, value jsonText
		if err := name.UnmarshalJSON(list.next()); err != nil {
			return err
		}
		switch {
		case name == nil:
			return fmt.Errorf("header %d has no name", len(*all))
		case !list.more() || value.UnmarshalJSON(list.next()) != nil:
			return fmt.Errorf("header %d has no value", len(*all))
		case len(*all) == maxHeaders:
			return fmt.Errorf("more than %d headers", maxHeaders)
		}
		*all = append(*all, record.Header{Key: string(name), Value: value})
	}
	return nil
}
