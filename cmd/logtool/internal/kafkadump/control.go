package kafkadump

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/base/wire"
	"github.com/seglog/seglog/record"
)

// appendControl appends the tool's text for a control record. KRaft control records are protocol
// messages, which it prints as JSON (ControlRecordUtils.java, and schemas such as
// LeaderChangeMessage.json).
func appendControl(line []byte, rec *record.Record) ([]byte, error) {
	if len(rec.Key) < 4 {
		return line, exceptionf(invalidRecord,
			"Invalid value size found for end control record key. Must have at least 4 bytes, but found only %d", len(rec.Key))
	}
	if version := int16(be.Uint16(rec.Key)); version < 0 {
		return line, exceptionf(invalidRecord, "Invalid version found for control record: %d. May indicate data corruption", version)
	}
	stored := int16(be.Uint16(rec.Key[2:]))
	m := newMessage(rec.Value)
	t := record.ControlType(stored)
	if t == record.Abort || t == record.Commit {
		return appendEndMarker(line, t, rec.Value)
	}
	if c, known := kraftControls[t]; known {
		line = m.write(line, c.title, c.fields)
		return line, m.r.Err
	}
	return fmt.Appendf(line, " controlType: UNKNOWN(%d)", stored), nil
}

var kraftControls = map[record.ControlType]struct {
	title  string
	fields func(*message)
}{
	record.LeaderChange:   {" LeaderChange: ", (*message).leaderChange},
	record.SnapshotHeader: {" SnapshotHeader ", (*message).snapshotHeader},
	record.SnapshotFooter: {" SnapshotFooter ", (*message).snapshotFooter},
	record.KRaftVersion:   {" KRaftVersion ", (*message).kraftVersion},
	record.KRaftVoters:    {" KRaftVoters ", (*message).kraftVoters},
}

// KRaftControl returns the name and the JSON that the tool prints for a KRaft control record of version 0. For any
// other record the JSON is nil.
func KRaftControl(rec *record.Record) (name string, json []byte) {
	t, _, err := record.ParseControl(rec.Key)
	c, known := kraftControls[t]
	if err != nil || !known || len(rec.Value) < 2 || be.Uint16(rec.Value) != 0 {
		return "", nil
	}
	m := newMessage(rec.Value)
	c.fields(&m)
	if m.r.End() != nil {
		return "", nil
	}
	return strings.Trim(c.title, " :"), m.json
}

func appendEndMarker(line []byte, t record.ControlType, value []byte) ([]byte, error) {
	if len(value) < 6 {
		return line, exceptionf(invalidRecord,
			"Invalid value size found for end transaction marker. Must have at least 6 bytes, but found only %d", len(value))
	}
	if version := int16(be.Uint16(value)); version < 0 {
		return line, exceptionf(invalidRecord, "Invalid version found for end transaction marker: %d. May indicate data corruption", version)
	}
	line = append(line, " endTxnMarker: "...)
	line = append(line, t.String()...)
	line = append(line, " coordinatorEpoch: "...)
	return strconv.AppendInt(line, int64(int32(be.Uint32(value[2:]))), 10), nil
}

// message writes a Kafka protocol message in the flexible encoding (KIP-482) as JSON.
type message struct {
	r    wire.Reader
	json []byte
}

func newMessage(b []byte) message {
	m := message{r: wire.NewReader("", b, func(_, _ string, _ int, _ string) error {
		return &Exception{Class: "java.nio.BufferUnderflowException"}
	})}
	m.r.Flexible = true
	return m
}

// write appends a title and the JSON that fields writes, or nothing if the
// message is bad.
func (m *message) write(line []byte, title string, fields func(*message)) []byte {
	fields(m)
	if m.r.Err != nil {
		return line
	}
	return append(append(line, title...), m.json...)
}

func (m *message) leaderChange() {
	m.object(func() {
		m.field("version", m.int16)
		m.field("leaderId", m.int32)
		m.field("voters", m.voterIDs)
		m.field("grantingVoters", m.voterIDs)
	})
}

func (m *message) voterIDs() {
	m.array(func() {
		m.object(func() { m.field("voterId", m.int32) })
	})
}

func (m *message) snapshotHeader() {
	m.object(func() {
		m.field("version", m.int16)
		m.field("lastContainedLogTimestamp", m.int64)
	})
}

func (m *message) snapshotFooter() {
	m.object(func() { m.field("version", m.int16) })
}

func (m *message) kraftVersion() {
	m.object(func() {
		m.field("version", m.int16)
		m.field("kRaftVersion", m.int16)
	})
}

func (m *message) kraftVoters() {
	m.object(func() {
		m.field("version", m.int16)
		m.field("voters", func() { m.array(m.voter) })
	})
}

func (m *message) voter() {
	m.object(func() {
		m.field("voterId", m.int32)
		m.field("voterDirectoryId", m.uuid)
		m.field("endpoints", func() { m.array(m.endpoint) })
		m.field("kRaftVersionFeature", func() {
			m.object(func() {
				m.field("minSupportedVersion", m.int16)
				m.field("maxSupportedVersion", m.int16)
			})
		})
	})
}

func (m *message) endpoint() {
	m.object(func() {
		m.field("name", m.string)
		m.field("host", m.string)
		m.field("port", m.uint16)
	})
}

// object writes a struct and skips its tagged fields, none of which is used here.
func (m *message) object(fields func()) {
	m.json = append(m.json, '{')
	fields()
	m.json = append(m.json, '}')
	m.r.Tags(nil)
}

func (m *message) field(name string, value func()) {
	m.comma('{')
	m.json = append(m.json, '"')
	m.json = append(m.json, name...)
	m.json = append(m.json, '"', ':')
	value()
}

func (m *message) array(element func()) {
	n := m.r.Length("", 0)
	if n < 0 {
		m.fail("a list is null")
	} else if n > m.r.Left() {
		m.fail(fmt.Sprintf("Tried to allocate a collection of size %d, but there are only %d bytes remaining.", n, m.r.Left()))
	}
	m.json = append(m.json, '[')
	for ; n > 0 && m.r.Err == nil; n-- {
		m.comma('[')
		element()
	}
	m.json = append(m.json, ']')
}

// comma writes a separator, unless the object or array has just been opened.
func (m *message) comma(open byte) {
	if m.json[len(m.json)-1] != open {
		m.json = append(m.json, ',')
	}
}

func (m *message) int16()  { m.number(int64(m.r.Int16(""))) }
func (m *message) uint16() { m.number(int64(uint16(m.r.Int16("")))) }
func (m *message) int32()  { m.number(int64(m.r.Int32(""))) }
func (m *message) int64()  { m.number(m.r.Int64("")) }

func (m *message) number(v int64) { m.json = strconv.AppendInt(m.json, v, 10) }

func (m *message) uuid() {
	m.json = append(m.json, '"')
	m.json = base64.RawURLEncoding.AppendEncode(m.json, m.r.Take("", 16))
	m.json = append(m.json, '"')
}

func (m *message) string() {
	text := m.r.Bytes("", 0)
	if text == nil {
		m.fail("a string is null")
	}
	m.json = appendJSONString(m.json, appendJavaString(nil, text))
}

// fail records an error other than a message that ends too early, unless there is an error already.
func (m *message) fail(detail string) {
	if m.r.Err == nil {
		m.r.Err = &Exception{"java.lang.RuntimeException", detail}
	}
}

// appendJSONString appends UTF-8 text as Jackson writes it.
func appendJSONString(dst, s []byte) []byte {
	const hexDigits = "0123456789ABCDEF"
	dst = append(dst, '"')
	for _, c := range s {
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\b':
			dst = append(dst, `\b`...)
		case '\t':
			dst = append(dst, `\t`...)
		case '\n':
			dst = append(dst, `\n`...)
		case '\f':
			dst = append(dst, `\f`...)
		case '\r':
			dst = append(dst, `\r`...)
		default:
			if c < ' ' {
				dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
			} else {
				dst = append(dst, c)
			}
		}
	}
	return append(dst, '"')
}
