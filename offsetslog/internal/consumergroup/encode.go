package consumergroup

import (
	"encoding/binary"
	"time"
)

// Each value has version 0 and the flexible encoding of ConsumerGroup*Value.json.

func epochValue(epoch int32) []byte { return value().int32(epoch).noTags() }

// patternValue encodes the topics that a pattern matches. It writes 0 as the version of the topic
// metadata, so that a broker that loads the record evaluates the pattern again.
func patternValue(topics []string, now time.Time) []byte {
	return value().strings(topics).int64(0).int64(now.UnixMilli()).noTags()
}

func (m *Member) memberValue() []byte {
	w := value().nullable(m.InstanceID).nullable(m.Rack).string(m.ClientID).string(m.ClientHost)
	w = w.strings(m.Topics).string(m.Pattern).millis(m.RebalanceTimeout).nullable(m.Assignor)
	if m.Classic == nil {
		return w.tagZero(writer{null}) // without the tag, a broker treats the member as classic
	}
	classic := writer{notNull}.millis(m.Classic.SessionTimeout).length(len(m.Classic.Protocols))
	for _, p := range m.Classic.Protocols {
		classic = classic.string(p.Name).string(string(p.Metadata)).noTags()
	}
	return w.tagZero(classic.noTags())
}

func (m *Member) targetValue() []byte { return value().set(m.Target, false).noTags() }

func (m *Member) currentValue() []byte {
	w := append(value().int32(m.Epoch).int32(m.PreviousEpoch), byte(m.State))
	return w.set(m.Assigned, true).set(m.Revoking, true).noTags()
}

// One of these bytes precedes every nullable struct.
const null, notNull = 0, 1

type writer []byte

func value() writer { return make(writer, 2, 128) }

func (w writer) int32(n int32) writer          { return binary.BigEndian.AppendUint32(w, uint32(n)) }
func (w writer) int64(n int64) writer          { return binary.BigEndian.AppendUint64(w, uint64(n)) }
func (w writer) millis(d time.Duration) writer { return w.int32(int32(d.Milliseconds())) }
func (w writer) length(n int) writer           { return binary.AppendUvarint(w, uint64(n+1)) }
func (w writer) string(s string) writer        { return append(w.length(len(s)), s...) }
func (w writer) noTags() writer                { return append(w, 0) }

func (w writer) tagZero(field writer) writer {
	return append(binary.AppendUvarint(append(w, 1, 0), uint64(len(field))), field...)
}

func (w writer) nullable(s string) writer {
	if s == "" {
		return w.length(-1)
	}
	return w.string(s)
}

func (w writer) strings(all []string) writer {
	w = w.length(len(all))
	for _, s := range all {
		w = w.string(s)
	}
	return w
}

func (w writer) set(s Set, withEpochs bool) writer {
	topics := s.ByTopic()
	w = w.length(len(topics))
	for _, t := range topics {
		w = append(w, t.TopicID[:]...).length(len(t.Partitions))
		epochs := writer{}.length(len(t.Partitions))
		for _, n := range t.Partitions {
			w, epochs = w.int32(n), epochs.int32(s[Partition{t.TopicID, n}])
		}
		if withEpochs {
			w = w.tagZero(epochs)
		} else {
			w = w.noTags()
		}
	}
	return w
}
