package schema

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
)

// Topic is the name under which Confluent's registry, Karapace and Redpanda store schemas by default.
const Topic = "_schemas"

// Table is the state that the records of a registry's topic add up to.
type Table struct {
	// Damage is set if records could not be read.
	Damage error

	// ids keeps a schema that is deleted, because the records that were written with it remain.
	ids      map[ID]sr.Schema
	versions map[subjectVersion]storedSchema
}

type subjectVersion struct {
	subject string
	version int
}

// storedSchema is the value of a record with the key type SCHEMA.
type storedSchema struct {
	ID         int
	GUID       string
	Schema     string
	SchemaType sr.SchemaType
	References []sr.SchemaReference
	Deleted    bool

	err error // why the record cannot be parsed
}

func (s storedSchema) schema() sr.Schema {
	return sr.Schema{Schema: s.Schema, Type: s.SchemaType, References: s.References}
}

// Clone returns a table to which more records can be applied. t may be nil.
func (t *Table) Clone() *Table {
	if t == nil {
		return &Table{ids: map[ID]sr.Schema{}, versions: map[subjectVersion]storedSchema{}}
	}
	return &Table{t.Damage, maps.Clone(t.ids), maps.Clone(t.versions)}
}

// Apply adds the next record. Like a registry, it skips those that it does not know.
func (t *Table) Apply(key, value []byte) {
	var k struct {
		KeyType, Subject string
		Version          int
	}
	if json.Unmarshal(key, &k) != nil {
		return
	}
	at := subjectVersion{k.Subject, k.Version}
	switch {
	case k.KeyType == "SCHEMA" && len(value) == 0: // Karapace's tombstone is empty, not null
		if s, known := t.versions[at]; known {
			s.Deleted = true
			t.versions[at] = s
		}
	case k.KeyType == "SCHEMA":
		t.add(at, value)
	case k.KeyType == "DELETE_SUBJECT" && json.Unmarshal(value, &k) == nil: // the value has the last version
		for at, s := range t.versions {
			if at.subject == k.Subject && at.version <= k.Version {
				s.Deleted = true
				t.versions[at] = s
			}
		}
	}
}

func (t *Table) add(at subjectVersion, value []byte) {
	var s storedSchema
	if err := json.Unmarshal(value, &s); err != nil {
		t.versions[at] = storedSchema{err: fmt.Errorf("version %d is unreadable: %w", at.version, err)}
		return
	}
	t.versions[at] = s
	if !strings.HasPrefix(at.subject, ":.") { // each other context has numbers of its own
		t.ids[ID{Number: s.ID}] = s.schema()
	}
	if guid, _ := hex.DecodeString(strings.ReplaceAll(s.GUID, "-", "")); len(guid) == 16 {
		t.ids[ID{GUID: [16]byte(guid)}] = s.schema()
	}
}

// Registry returns the registry of a table, which must no longer change.
func (t *Table) Registry() *Registry { return &Registry{source: t} }

func (t *Table) unknown() error {
	if t.Damage != nil {
		return fmt.Errorf("%w in %s, which is damaged: %v", ErrUnknown, Topic, t.Damage)
	}
	return fmt.Errorf("%w in %s", ErrUnknown, Topic)
}

func (t *Table) byID(_ context.Context, id ID) (sr.Schema, error) {
	s, ok := t.ids[id]
	if !ok {
		return s, t.unknown()
	}
	return s, nil
}

func (t *Table) byVersion(_ context.Context, subject string, version int) (found sr.SubjectSchema, err error) {
	if version == newest {
		if t.Damage != nil {
			return found, fmt.Errorf("its newest version is unknown, because %s is damaged: %w", Topic, t.Damage)
		}
		for at, s := range t.versions {
			if at.subject == subject && !s.Deleted {
				version = max(version, at.version)
			}
		}
	}
	s, ok := t.versions[subjectVersion{subject, version}]
	if !ok || s.err != nil {
		return found, cmp.Or(s.err, t.unknown())
	}
	return sr.SubjectSchema{Subject: subject, Version: version, ID: s.ID, Schema: s.schema()}, nil
}
