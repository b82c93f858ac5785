package consumergroup

import (
	"time"

	"github.com/seglog/seglog/internal/base/wire"
)

// Each value has version 0 and the flexible encoding of ConsumerGroup*Value.json.

func epochValue(epoch int32) []byte { return value().Int32(epoch).NoTags() }

// patternValue encodes the topics that a pattern matches. It writes 0 as the version of the topic
// metadata, so that a broker that loads the record evaluates the pattern again.
func patternValue(topics []string, now time.Time) []byte {
	return appendStrings(value(), topics).Int64(0).Int64(now.UnixMilli()).NoTags()
}

func (m *Member) memberValue() []byte {
	w := appendNullable(value(), m.InstanceID)
	w = appendNullable(w, m.Rack).String(m.ClientID).String(m.ClientHost)
	w = appendStrings(w, m.Topics).String(m.Pattern).Int32(millis(m.RebalanceTimeout))
	w = appendNullable(w, m.Assignor)
	if m.Classic == nil {
		return appendTagZero(w, wire.Writer{null}) // without the tag, a broker treats the member as classic
	}
	classic := wire.Writer{notNull}.Int32(millis(m.Classic.SessionTimeout)).Length(len(m.Classic.Protocols))
	for _, p := range m.Classic.Protocols {
		classic = classic.String(p.Name).Bytes(p.Metadata).NoTags()
	}
	return appendTagZero(w, classic.NoTags())
}

func (m *Member) targetValue() []byte { return appendSet(value(), m.Target, false).NoTags() }

func (m *Member) currentValue() []byte {
	w := value().Int32(m.Epoch).Int32(m.PreviousEpoch).Int8(int8(m.State))
	w = appendSet(w, m.Assigned, true)
	return appendSet(w, m.Revoking, true).NoTags()
}

// One of these bytes precedes every nullable struct.
const null, notNull = 0, 1

// value begins a value with its version.
func value() wire.Writer { return make(wire.Writer, 0, 128).Int16(0) }

func millis(d time.Duration) int32 { return int32(d.Milliseconds()) }

// appendTagZero ends a structure whose only tagged field has the tag 0.
func appendTagZero(w, field wire.Writer) wire.Writer {
	return append(w.Tags(1).Tag(0, len(field)), field...)
}

// appendNullable writes an empty string as null.
func appendNullable(w wire.Writer, s string) wire.Writer {
	if s == "" {
		return w.Null()
	}
	return w.String(s)
}

func appendStrings(w wire.Writer, all []string) wire.Writer {
	w = w.Length(len(all))
	for _, s := range all {
		w = w.String(s)
	}
	return w
}

func appendSet(w wire.Writer, s Set, withEpochs bool) wire.Writer {
	topics := s.ByTopic()
	w = w.Length(len(topics))
	for _, t := range topics {
		w = w.UUID(t.TopicID).Length(len(t.Partitions))
		epochs := wire.Writer{}.Length(len(t.Partitions))
		for _, n := range t.Partitions {
			w, epochs = w.Int32(n), epochs.Int32(s[Partition{t.TopicID, n}])
		}
		if withEpochs {
			w = appendTagZero(w, epochs)
		} else {
			w = w.NoTags()
		}
	}
	return w
}
