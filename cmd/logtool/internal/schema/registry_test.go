package schema

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/known/sourcecontextpb"
)

func connected(t *testing.T, address string) *Registry {
	u, err := url.Parse(address)
	require.NoError(t, err)
	r, err := Connect(*u, nil)
	require.NoError(t, err)
	return r
}

// roundTrip encodes with a subject, and decodes by the id in the header.
func roundTrip(t *testing.T, r *Registry, subject, message, text string) (string, error) {
	e, err := r.Encoder(t.Context(), subject+"#"+message)
	if err != nil {
		return "", err
	}
	value, _, err := e.Encode(t.Context(), Input{JSON: []byte(text)})
	if err != nil {
		return "", err
	}
	id, rest, ok := CutHeader(value)
	require.True(t, ok)
	s, err := r.Schema(t.Context(), id, "t-value")
	require.NoError(t, err)
	got, err := s.Decode(rest)
	return string(got.JSON), err
}

func TestReferencesAreResolvedInTheRegistryAlone(t *testing.T) {
	fake := srfake.New()
	defer fake.Close()
	add := func(subject string, kind sr.SchemaType, text string, refs ...string) {
		s := sr.Schema{Schema: text, Type: kind}
		for i := 0; i < len(refs); i += 2 {
			s.References = append(s.References, sr.SchemaReference{Name: refs[i], Subject: refs[i+1], Version: 1})
		}
		_, _, err := fake.RegisterSchema(subject, s)
		require.NoError(t, err)
	}
	add("a/leaf", sr.TypeAvro, `{"type":"enum","name":"n.Leaf","symbols":["X"]}`)
	add("branch", sr.TypeAvro, `{"type":"record","name":"n.Branch","fields":[{"name":"l","type":"Leaf"}]}`, "n.Leaf", "a/leaf")
	add("avro", sr.TypeAvro, `["n.Branch","n.Leaf"]`, "n.Branch", "branch", "n.Leaf", "a/leaf")
	descriptor, err := proto.Marshal(protodesc.ToFileDescriptorProto(sourcecontextpb.File_google_protobuf_source_context_proto))
	require.NoError(t, err)
	add("descriptor", sr.TypeProtobuf, base64.StdEncoding.EncodeToString(descriptor))
	imports := `syntax = "proto3"; import "d.proto";`
	for path := range builtinProtos {
		imports += fmt.Sprintf("import %q;", path)
	}
	add("proto", sr.TypeProtobuf, imports+`message A {} message B { google.protobuf.SourceContext c = 1 [(confluent.field_meta) = {doc: "d"}]; }`, "d.proto", "descriptor")
	add("person", sr.TypeJSON, `{"required":["name"]}`)
	add("json", sr.TypeJSON, `{"$id":"https://example.com/s/visit.json","properties":{"by":{"$ref":"person.json"}}}`, "person.json", "person")
	local := filepath.Join(t.TempDir(), "local.json")
	require.NoError(t, os.WriteFile(local, []byte("{}"), 0o644))
	add("local-json", sr.TypeJSON, fmt.Sprintf(`{"$ref":"file://%s"}`, filepath.ToSlash(local)))
	add("local-proto", sr.TypeProtobuf, `syntax = "proto3"; import "testdata/order.proto"; message A {}`)

	r := connected(t, fake.URL())
	for _, c := range []struct{ subject, message, text, refusal string }{
		{"avro", "", `{"n.Branch":{"l":"X"}}`, ""},
		{"proto", "B", `{"c":{"file_name":"f"}}`, ""},
		{"json", "", `{"by":{"name":9007199254740993}}`, ""},
		{"json", "", `{"by":{}}`, "missing property 'name'"},
		{"proto", "", `{}`, "A, B"},
		{"proto", "A", `{"c":{}}`, `unknown field "c"`},
		{"avro", "A", `"X"`, "only a Protobuf schema"},
		{"absent", "", `{}`, "not found in the registry"},
		{"local-json", "", `{}`, "no such reference"},
		{"local-proto", "", `{}`, "no reference for the import"},
	} {
		got, err := roundTrip(t, r, c.subject, c.message, c.text)
		if c.refusal != "" {
			require.ErrorContains(t, err, c.refusal)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, c.text, got)
	}
}

func TestARegistryThatDoesNotAnswerIsAskedOnce(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		requests.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer server.Close()
	r := connected(t, server.URL)
	for id := 1; id < 10; id++ {
		_, err := r.Schema(t.Context(), ID{Number: id}, "t-value")
		require.ErrorIs(t, err, ErrUnavailable)
	}
	require.EqualValues(t, 1, requests.Load())
}

func TestTheTopicOfARegistryIsReplayed(t *testing.T) {
	table := (*Table)(nil).Clone()
	key := func(subject string, version int) []byte {
		return fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, subject, version)
	}
	put := func(subject string, version, id int, kind, more string) {
		table.Apply(key(subject, version), fmt.Appendf(nil, `{"subject":%q,"version":%d,"id":%d,"schema":"\"%s\""%s}`, subject, version, id, kind, more))
	}
	newestID := func() int {
		found, err := table.byVersion(t.Context(), "s", newest)
		if err != nil {
			require.ErrorIs(t, err, ErrUnknown)
		}
		return found.ID
	}
	table.Apply([]byte(`{"keytype":"NOOP","magic":0}`), nil)
	table.Apply([]byte("\xff"), []byte("\xff"))
	table.Apply(key("compacted", 1), nil)
	put("s", 1, 11, "int", `,"guid":"00010203-0405-0607-0809-0a0b0c0d0e0f"`)
	put("s", 2, 12, "long", "")
	put("s", 3, 13, "string", "")
	put(":.other:s", 1, 11, "boolean", "")
	require.Equal(t, 13, newestID())
	put("s", 3, 13, "string", `,"deleted":true`)
	require.Equal(t, 12, newestID())
	table.Apply(key("s", 2), nil)
	require.Equal(t, 11, newestID())
	table.Apply([]byte(`{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}`), []byte(`{"subject":"s","version":3}`))
	require.Zero(t, newestID())
	put("s", 4, 14, "int", "")
	require.Equal(t, 14, newestID())
	table.Apply(key("s", 5), []byte("{"))
	_, err := table.byVersion(t.Context(), "s", newest)
	require.ErrorContains(t, err, "version 5 is unreadable")

	for _, id := range []ID{{Number: 11}, {Number: 12}, {GUID: [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}}} {
		s, err := table.Registry().Schema(t.Context(), id, "t-value")
		require.NoError(t, err)
		got, err := s.Decode([]byte{4})
		require.NoError(t, err)
		require.Equal(t, "2", string(got.JSON))
	}
}
