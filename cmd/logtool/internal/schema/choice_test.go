package schema

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"
)

func entry(subject string, version, id int, text string, refs ...sr.SchemaReference) sr.SubjectSchema {
	return sr.SubjectSchema{Subject: subject, Version: version, ID: id, Schema: sr.Schema{Schema: text, References: refs}}
}

// registryOf replays a topic. An entry without a schema is a tombstone.
func registryOf(t testing.TB, entries ...sr.SubjectSchema) *Registry {
	table := (*Table)(nil).Clone()
	for _, e := range entries {
		value, err := json.Marshal(e)
		require.NoError(t, err)
		if e.Schema.Schema == "" {
			value = nil
		}
		table.Apply(fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":%d}`, e.Subject, e.Version), value)
	}
	return table.Registry()
}

// recordOf returns an Avro record whose fields are longs.
func recordOf(name string, fields ...string) string {
	var list []object
	for _, field := range fields {
		list = append(list, object{"name": field, "type": "long"})
	}
	text, _ := json.Marshal(object{"type": "record", "name": name, "fields": list})
	return string(text)
}

const firstID = "\x00\x00\x00\x00\x01"

func decodeIn(t *testing.T, r *Registry, subject, stored string) (*Schema, Value) {
	t.Helper()
	id, rest, _ := CutHeader([]byte(stored))
	s, err := r.Schema(t.Context(), id, subject)
	require.NoError(t, err)
	v, err := s.Decode(rest)
	require.NoError(t, err)
	return s, v
}

func encodeIn(t *testing.T, r *Registry, subject string, in Input) (string, error) {
	e, err := r.Encoder(t.Context(), subject)
	if err != nil {
		return "", err
	}
	b, _, err := e.Encode(t.Context(), in)
	return string(b), err
}

func TestOneOfSeveralSchemasWithAnIDIsChosen(t *testing.T) {
	for _, c := range []struct {
		first, second, subject string
		tombstone              bool
		want                   string
		doubt                  bool
	}{
		{"t-value", "u-value", "t-value", false, "First", false},
		{"t-value", "u-value", "u-value", false, "First", true},
		{"t-value", "t-value", "t-value", false, "First", true},
		{"t-value", "u-value", "u-value", true, "Second", false},
		{"t-value", "u-value", "t-value", true, "Second", true},
		{"u-value", ":.eu:t-value", "t-value", false, "Second", false},
		{"u-value", ":.eu:t-Second", "t-value", false, "Second", false},
		{":.eu:t-value", "t-value", "t-value", false, "Second", true},
		{":.eu:t-value", "t-value", ":.eu:t-value", false, "First", false},
		{":.eu:t-value", "u-value", ":.:t-value", false, "Second", false},
		{":.eu:First", "Second", "t-value", false, "Second", true},
	} {
		entries := []sr.SubjectSchema{entry(c.first, 1, 1, recordOf("First", "a"))}
		if c.tombstone {
			entries = append(entries, entry(c.first, 1, 1, ""))
		}
		entries = append(entries, entry(c.second, 1, 1, recordOf("Second", "b")))
		_, v := decodeIn(t, registryOf(t, entries...), c.subject, firstID+"\x02")
		assert.Equal(t, c.want, v.Name, c)
		assert.Equal(t, c.doubt, v.Doubt != "", c)
	}
	r := registryOf(t, entry("a", 1, 1, `"long"`), entry("b", 1, 1, `"string"`), entry(":.eu:c", 1, 2, `"long"`))
	_, err := r.Encoder(t.Context(), "b")
	require.ErrorContains(t, err, `the id 1, which belongs to version 1 of subject "a"`)
	_, err = r.Schema(t.Context(), ID{Number: 2}, "t-value")
	require.ErrorContains(t, err, "not found in _schemas, except in the context .eu")
}

func TestReferencesBelongToTheContextOfTheirSchema(t *testing.T) {
	order := entry(":.eu:t-value", 3, 1, `"P"`, sr.SchemaReference{Name: "P", Subject: "p", Version: 1})
	wrong := entry("p", 1, 1, recordOf("P", "x", "y"))
	right := entry(":.eu:p", 1, 2, recordOf("P", "y", "x"))
	answers := object{
		"/subjects/:.eu:t-value/versions/latest ": order,
		"/subjects/p/versions/1 ":                 wrong,
		"/subjects/:.eu:p/versions/1 ":            right,
		"/schemas/ids/1 ":                         wrong.Schema,
		"/schemas/ids/1 t-value":                  order.Schema,
		"/schemas/ids/1/versions t-value":         []sr.SubjectVersion{{Subject: ":.eu:a", Version: 1}, {Subject: order.Subject, Version: 3}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.NoError(t, json.NewEncoder(w).Encode(answers[r.URL.Path+" "+r.FormValue("subject")]))
	}))
	defer server.Close()
	for _, r := range []*Registry{registryOf(t, wrong, right, order), connected(t, server.URL)} {
		stored, err := encodeIn(t, r, ":.eu:t-value", Input{JSON: []byte(`{"x":1,"y":2}`)})
		require.NoError(t, err)
		require.Equal(t, firstID+"\x04\x02", stored)
		s, v := decodeIn(t, r, "t-value", stored)
		require.Equal(t, `{"x":1,"y":2}`, string(v.JSON))
		require.Equal(t, "schema 1, subject :.eu:t-value, version 3", s.String())
	}
}

func TestARecordKeepsItsTypeWhenEncodedAgain(t *testing.T) {
	created, deleted := recordOf("Created", "id"), recordOf("Deleted", "id")
	r := registryOf(t, entry("s", 1, 1, created), entry("s", 2, 2, deleted),
		entry("union", 1, 3, "["+deleted+","+created+"]"), entry("text", 1, 4, `"string"`))
	in := Input{JSON: []byte(`{"id":2}`), Decoded: true, Name: "Created"}
	for subject, want := range map[string]string{"s": firstID + "\x04", "union": "\x00\x00\x00\x00\x03\x02\x04"} {
		got, err := encodeIn(t, r, subject, in)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := encodeIn(t, r, "text", in)
	require.ErrorContains(t, err, "want string, got an object")

	e, err := r.Encoder(t.Context(), "s@2")
	require.NoError(t, err)
	_, warning, err := e.Encode(t.Context(), in)
	require.NoError(t, err)
	require.Equal(t, "is a Created, and is encoded as a Deleted", warning)
	in.Name = "Deleted"
	_, _, err = e.Encode(t.Context(), in)
	require.ErrorContains(t, err, "both would become a Deleted")
}

func TestWhatJSONCannotHoldIsKeptOrRefused(t *testing.T) {
	const nested = `message M { string a = 1; repeated M list = 3; map<int32, M> by = 4; }`
	for _, c := range []struct {
		schema                sr.SubjectSchema
		payload, edited, loss string
	}{
		{protoEntry(nested), "\x00\x0a\x01x\x10\x2a", `{}`, "unknown fields (2 in M)"},
		{protoEntry(nested), "\x00\x1a\x02\x10\x2a", `{}`, "unknown fields (2 in M)"},
		{protoEntry(nested), "\x00\x22\x04\x12\x02\x28\x2a", `{}`, "unknown fields (5 in M)"},
		{protoEntry(withAny), "\x00\x0a\x08\x0a\x02/M\x12\x02\x28\x2a", `{}`, "unknown fields (5 in M)"},
		{entry("s", 1, 1, `"string"`), "\x02\xff", `"a"`, "not UTF-8"},
		{entry("s", 1, 1, `"float"`), "\x01\x00\xc0\xff", `1`, ""},
		{entry("s", 1, 1, `{"type":"bytes","logicalType":"decimal","precision":1}`), "\x7f", `1`, ""},
	} {
		r := registryOf(t, c.schema)
		stored := firstID + c.payload
		s, v := decodeIn(t, r, "s", stored)
		got, err := encodeIn(t, r, "s", Input{JSON: v.JSON, Decoded: true, Stored: []byte(stored), Name: v.Name, Loss: v.Loss})
		require.NoError(t, err)
		require.Equal(t, stored, got)
		if _, _, err = s.Edit([]byte(stored), []byte(c.edited)); c.loss == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.loss)
		}
	}

	// The old schema had field 2, and the user has removed it from the JSON.
	in := Input{JSON: []byte(`{"a":"x"}`), Decoded: true, Stored: []byte(firstID + "\x00\x0a\x01x\x10\x2a"), Name: "M"}
	got, err := encodeIn(t, registryOf(t, protoEntry(`message M { string a = 1; }`)), "s", in)
	require.NoError(t, err)
	require.Equal(t, firstID+"\x00\x0a\x01x", got)
}
