package schema

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
)

const withAny = `import "google/protobuf/any.proto"; message M { google.protobuf.Any a = 1; int32 n = 2; }`

func protoEntry(text string) sr.SubjectSchema {
	if !strings.HasPrefix(text, "syntax") && !strings.HasPrefix(text, "edition") {
		text = `syntax = "proto3"; ` + text
	}
	e := entry("s", 1, 1, text)
	e.Type = sr.TypeProtobuf
	return e
}

func TestValuesOfConfluentsSerializersAreDecodedAndEncoded(t *testing.T) {
	var fixture struct {
		Schemas []sr.SubjectSchema
		Records []struct {
			Subject string
			Stored  []byte
			JSON    json.RawMessage
		}
	}
	text, err := os.ReadFile("testdata/confluent/records.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &fixture))
	require.Len(t, fixture.Records, 5)
	r := registryOf(t, fixture.Schemas...)
	for _, record := range fixture.Records {
		_, v := decodeIn(t, r, record.Subject, string(record.Stored))
		require.JSONEq(t, string(record.JSON), string(v.JSON))
		require.Empty(t, v.Doubt+v.Loss)
		got, err := encodeIn(t, r, record.Subject, Input{JSON: v.JSON, Name: v.Name})
		require.NoError(t, err)
		if v.Name == "bank.Account" || v.Name == "bank.Common" { // Go writes the fields of a oneof last
			require.ElementsMatch(t, record.Stored, []byte(got))
		} else {
			require.Equal(t, string(record.Stored), got)
		}
		_, again := decodeIn(t, r, record.Subject, got)
		require.Equal(t, v, again)
	}
}

func TestProtobufIsReadAsRegistriesStoreIt(t *testing.T) {
	const (
		fields = `{ option map_entry = true; string key = 1; int32 value = 2; }`
		pair   = "\x0a\x05\x0a\x01k\x10\x07"
	)
	for _, c := range []struct{ schema, payload, want string }{
		{`package p; message M { repeated .p.M.MyTagsEntry my_tags = 1; message MyTagsEntry ` + fields + `}`, pair, `{"my_tags":{"k":7}}`},
		{`message M { repeated tagsEntry tags = 1; message tagsEntry ` + fields + `}`, pair, `{"tags":{"k":7}}`},
		{`message M { repeated E e = 1; message E ` + strings.ReplaceAll(fields, "string", "optional string") + `}`, pair, `{"e":{"k":7}}`},
		{`syntax = "proto2"; message M { repeated E e = 1; message E ` + fields + `
			optional K k = 2 [default = B]; enum K { option allow_alias = true; A = 1; B = 2; C = 2; }
			repeated int32 r = 3 [packed = true, json_name = "R"]; optional bytes b = 4 [default = "\001"]; }`,
			pair + "\x1a\x01\x01", `{"e":{"k":7},"r":[1]}`},
		{`option (confluent.file_meta).doc = "d"; message M { option (other.rule) = true;
			int32 n = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }]; }`, "\x08\x01", `{"n":1}`},
		{`message M { optional int32 user_id = 1; optional int32 userId = 2; }`, "\x10\x01", `{"userId":1}`},
		{`message M { Address Address = 1; } message Address {}`, "\x0a\x00", `{"Address":{}}`},
		{`syntax = "proto2"; message M { extensions 5 to 9; } extend M { optional int32 x = 5; }`, "\x28\x01", `{"[x]":1}`},
		{`syntax = "proto2"; message M { optional group G = 1 { required int32 n = 2; } }`, "\x0b\x10\x01\x0c", `{"G":{"n":1}}`},
		{`edition = "2023"; message M { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }`, "\x08\x00", `{"a":0,"b":0}`},
		{`import public "google/type/fraction.proto";`, "\x08\x01\x10\x02", `{"numerator":"1","denominator":"2"}`},
		{withAny, "\x0a\x08\x0a\x02/X\x12\x02\x08\x01\x10\x07", `{"a":{"@type":"/X","value_base64":"CAE="},"n":7}`},
		{withAny, "\x0a\x0c\x0a\x02/M\x12\x06\x0a\x04\x0a\x02/X", `{"a":{"@type":"/M","a":{"@type":"/X","value_base64":""},"n":0},"n":0}`},
		{withAny, "\x0a\x1f\x0a\x19/google.protobuf.Duration\x12\x02\x08\x01", `{"a":{"@type":"/google.protobuf.Duration","value":"1s"},"n":0}`},
	} {
		t.Run("", func(t *testing.T) {
			asText := protoEntry(c.schema)
			stored := firstID + "\x00" + c.payload
			for _, e := range []sr.SubjectSchema{asText, asDescriptor(t, asText)} {
				r := registryOf(t, e)
				_, v := decodeIn(t, r, "s", stored)
				require.Equal(t, c.want, string(v.JSON))
				got, err := encodeIn(t, r, "s", Input{JSON: v.JSON, Name: v.Name})
				require.NoError(t, err)
				require.Equal(t, stored, got)
			}
			path := filepath.Join(t.TempDir(), "m.proto")
			require.NoError(t, os.WriteFile(path, []byte("\ufeff"+asText.Schema.Schema), 0o644))
			decode, err := Load(path, "")
			require.NoError(t, err)
			v, err := decode([]byte(stored))
			require.NoError(t, err)
			require.Equal(t, c.want, string(v.JSON))
		})
	}
}

func asDescriptor(t *testing.T, e sr.SubjectSchema) sr.SubjectSchema {
	p, err := compileProto("m.proto", func(path string) (string, error) {
		if path != "m.proto" {
			return "", os.ErrNotExist
		}
		return e.Schema.Schema, nil
	})
	require.NoError(t, err)
	b, err := proto.Marshal(protodesc.ToFileDescriptorProto(p.file))
	require.NoError(t, err)
	e.Schema.Schema = base64.StdEncoding.EncodeToString(b)
	return e
}

func TestMessageIndexesMaySkipTheEntryOfAMap(t *testing.T) {
	const (
		nested  = `message Deposit { int32 in = 1; int32 bank = 2; } message Withdrawal { int32 out = 1; int32 atm = 3; } }`
		hidden  = `message A { map<string, string> m = 1; ` + nested
		written = `message A { repeated MEntry m = 1; message MEntry { option map_entry = true; string key = 1; string value = 2; } ` + nested
	)
	for _, c := range []struct {
		schema, rest, want string
		doubt              bool
	}{
		{hidden, "\x00\x08\x01", "A.Deposit", false},
		{hidden, "\x02\x08\x01", "A.Withdrawal", true},
		{hidden, "\x02\x08\x01\x18\x01", "A.Withdrawal", false},
		{hidden, "\x02\x08\x01\x10\x01", "A.Deposit", true},
		{hidden, "\x02\x10\x01", "A.Deposit", false},
		{hidden, "\x04\x08\x01", "A.Withdrawal", false},
		{written, "\x00\x08\x01", "A.Deposit", false},
		{written, "\x02\x08\x01", "A.Deposit", false},
		{written, "\x02\x18\x01", "A.Withdrawal", false},
		{written, "\x04\x08\x01", "A.Withdrawal", false},
	} {
		stored := firstID + "\x04\x00" + c.rest
		s, v := decodeIn(t, registryOf(t, protoEntry(c.schema)), "s", stored)
		assert.Equal(t, c.want, v.Name, c)
		assert.Equal(t, c.doubt, v.Doubt != "", c)
		edited, _, err := s.Edit([]byte(stored), v.JSON)
		require.NoError(t, err)
		assert.Equal(t, stored, string(edited))
	}
	for schema, want := range map[string]string{hidden: "\x04\x00\x02", written: "\x04\x00\x04"} {
		r := registryOf(t, protoEntry(schema))
		got, err := encodeIn(t, r, "s#Withdrawal", Input{JSON: []byte(`{}`)})
		require.NoError(t, err)
		require.Equal(t, firstID+want, got)
		_, err = encodeIn(t, r, "s#Withdrawal", Input{JSON: []byte(`{}`), Name: "A.Deposit"})
		require.ErrorContains(t, err, "it is a A.Deposit, not a A.Withdrawal")
	}
}

func TestInvalidProtobufIsRefused(t *testing.T) {
	for schema, want := range map[string]string{
		`message M { int32 a = 1; int32 b = 1; }`:                          "conflicting fields",
		`message M { Absent a = 1; }`:                                      "unknown type Absent",
		`import "(schema).proto";`:                                         "imports itself",
		`message A { message M {} } message B { message M {} }`:            "A.M, B.M",
		`package google.protobuf; message M { Any a = 1; } message Any {}`: "the schema is invalid",
	} {
		_, err := encodeIn(t, registryOf(t, protoEntry(schema)), "s#M", Input{JSON: []byte(`{"a":{}}`)})
		assert.ErrorContains(t, err, want)
	}
}
