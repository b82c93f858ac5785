package schema

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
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
	// Clones share the slices, so a change copies them.
	ids      map[ID][]registration
	versions map[subjectVersion]storedSchema
}

type subjectVersion struct {
	subject string
	version int
}

// registration is one use of an id.
type registration struct {
	sr.SubjectSchema
	state registrationState
}

// registrationState is in the order of preference.
type registrationState int

const (
	registered registrationState = iota
	removed                      // by a tombstone, which frees the id
	duplicate                    // another schema of the context had the id
)

// storedSchema is the value of a record with the key type SCHEMA.
type storedSchema struct {
	ID         int
	GUID       string
	Schema     string
	SchemaType sr.SchemaType
	References []sr.SchemaReference
	Deleted    bool

	err error // why the version cannot be used
}

func (s storedSchema) at(v subjectVersion) sr.SubjectSchema {
	schema := sr.Schema{Schema: s.Schema, Type: s.SchemaType, References: s.References}
	return sr.SubjectSchema{Subject: v.subject, Version: v.version, ID: s.ID, Schema: schema}
}

// sameSchema also compares the contexts of references.
func sameSchema(a, b sr.SubjectSchema) bool {
	return a.Schema.Schema == b.Schema.Schema && slices.Equal(a.References, b.References) &&
		(len(a.References) == 0 || contextOf(a.Subject) == contextOf(b.Subject))
}

// Clone returns a table to which more records can be applied. t may be nil.
func (t *Table) Clone() *Table {
	if t == nil {
		return &Table{ids: map[ID][]registration{}, versions: map[subjectVersion]storedSchema{}}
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
	at := subjectVersion{canonical(k.Subject), k.Version}
	switch {
	case k.KeyType == "SCHEMA" && len(value) == 0: // Karapace's tombstone is empty, not null
		t.remove(at)
	case k.KeyType == "SCHEMA":
		t.add(at, value)
	case k.KeyType == "DELETE_SUBJECT" && json.Unmarshal(value, &k) == nil: // the value has the last version
		for at, s := range t.versions {
			if at.subject == canonical(k.Subject) && at.version <= k.Version {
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
	r := registration{SubjectSchema: s.at(at)}
	if guid, _ := hex.DecodeString(strings.ReplaceAll(s.GUID, "-", "")); len(guid) == 16 {
		t.register(ID{GUID: [16]byte(guid)}, r)
	}
	id := ID{Number: s.ID}
	for _, first := range t.ids[id] { // as in Confluent's KafkaStoreMessageHandler
		if first.state == registered && contextOf(first.Subject) == contextOf(at.subject) && first.Schema.Schema != s.Schema {
			r.state = duplicate
			s.err = fmt.Errorf("version %d has the id %d, which belongs to version %d of subject %.200q",
				at.version, s.ID, first.Version, first.Subject)
			break
		}
	}
	t.register(id, r)
	if before, known := t.versions[at]; r.state != duplicate || !known || before.err != nil {
		t.versions[at] = s
	}
}

func (t *Table) register(id ID, r registration) { t.ids[id] = append(slices.Clip(t.ids[id]), r) }

func (t *Table) remove(at subjectVersion) {
	s, known := t.versions[at]
	if !known {
		return
	}
	s.Deleted = true
	t.versions[at] = s
	id := ID{Number: s.ID}
	t.ids[id] = slices.Clone(t.ids[id])
	for i, r := range t.ids[id] {
		if r.Subject == at.subject && r.Version == at.version && r.state == registered {
			t.ids[id][i].state = removed
		}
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

// byID takes the context that the subject names. Otherwise it prefers one in which the topic uses the id, and then
// the default context.
func (t *Table) byID(_ context.Context, id ID, subject string) ([]sr.SubjectSchema, error) {
	if len(t.ids[id]) == 0 {
		return nil, t.unknown()
	}
	named, _ := splitSubject(subject)
	closeness := func(r registration) relation { return relationOf(r.Subject, subject) }
	all := slices.DeleteFunc(slices.Clone(t.ids[id]), func(r registration) bool {
		return id.Number > 0 && named != "" && contextOf(r.Subject) != named
	})
	slices.SortStableFunc(all, func(a, b registration) int {
		return cmp.Or(cmp.Compare(closeness(b), closeness(a)), cmp.Compare(contextOf(a.Subject), contextOf(b.Subject)))
	})
	if len(all) == 0 || id.Number > 0 && closeness(all[0]) == unrelated && contextOf(all[0].Subject) != contextOf(subject) {
		return nil, fmt.Errorf("%v, except in the context %.100s", t.unknown(), contextOf(t.ids[id][0].Subject))
	}
	best := all[0]
	for _, r := range all {
		if contextOf(r.Subject) == contextOf(best.Subject) && r.state < best.state {
			best = r
		}
	}
	found := []sr.SubjectSchema{best.SubjectSchema}
	for _, r := range all {
		listed := slices.ContainsFunc(found, func(s sr.SubjectSchema) bool { return sameSchema(s, r.SubjectSchema) })
		if !listed && closeness(r) >= closeness(best) {
			found = append(found, r.SubjectSchema)
		}
	}
	return found, nil
}

func (t *Table) hasSubject(_ context.Context, subject string) (bool, error) {
	for at := range t.versions {
		if relationOf(at.subject, subject) == sameSubject {
			return true, nil
		}
	}
	if t.Damage != nil {
		return false, t.unknown()
	}
	return false, nil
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
	return s.at(subjectVersion{subject, version}), nil
}
