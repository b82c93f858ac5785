package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Message indexes are the path to a message in its file. Libraries disagree on whether the entry type of a map has
// an index. Confluent's Java library counts the messages that are written in the registry's text, where map<K, V>
// hides the entry. Its Python library counts those of the descriptor, which has every entry.

// cutIndexes returns no indexes if they are malformed.
func cutIndexes(b []byte) (indexes []int64, payload []byte) {
	count, size := binary.Varint(b)
	if size <= 0 || count < 0 || count > maxProtoNesting {
		return nil, b
	}
	payload = b[size:]
	if count == 0 {
		return []int64{0}, payload
	}
	for range count {
		index, size := binary.Varint(payload)
		if size <= 0 {
			return nil, b
		}
		indexes = append(indexes, index)
		payload = payload[size:]
	}
	return indexes, payload
}

func (p *protoSchema) isHidden(m protoreflect.MessageDescriptor) bool { return p.hidden[m.FullName()] }

// messageAt returns nil if the indexes lead nowhere, or to the entry of a map.
func (p *protoSchema) messageAt(indexes []int64, skip func(protoreflect.MessageDescriptor) bool) protoreflect.MessageDescriptor {
	var found protoreflect.MessageDescriptor
	messages := p.file.Messages()
	for _, index := range indexes {
		found = nil
		for i := 0; i < messages.Len() && index >= 0; i++ {
			if !skip(messages.Get(i)) {
				found = messages.Get(i)
				index--
			}
		}
		if found == nil || index >= 0 || found.IsMapEntry() {
			return nil
		}
		messages = found.Messages()
	}
	return found
}

var errNoMessage = errors.New("the header names no message of the schema")

// decodeIndexed decodes message indexes and a payload. If the indexes can mean two messages, the payload decides.
// If it fits both, Java's choice counts.
func (p *protoSchema) decodeIndexed(b []byte) (Value, error) {
	indexes, payload := cutIndexes(b)
	java := p.messageAt(indexes, p.isHidden)
	other := p.messageAt(indexes, func(protoreflect.MessageDescriptor) bool { return false })
	agreed := other == java
	if agreed { // with normalize.schemas, Java skips even the entries that are written
		other = p.messageAt(indexes, protoreflect.MessageDescriptor.IsMapEntry)
	}
	first, err := Value{}, errNoMessage
	if java != nil {
		first, err = p.decode(java, payload)
	}
	if other == nil || other == java || agreed && err == nil && first.Loss == "" {
		return first, err
	}
	second, otherErr := p.decode(other, payload)
	switch {
	case java == nil || err != nil && otherErr == nil:
		return second, otherErr
	case otherErr != nil || first.Loss == "" && second.Loss != "":
		return first, err
	case first.Loss != "" && second.Loss == "":
		first, second = second, first
	}
	first.addDoubt(second, fmt.Sprintf("it is shown as a %s, but its message indexes can also mean %s", first.Name, second.Name))
	return first, nil
}

// indexesOf counts as Java does.
func (p *protoSchema) indexesOf(message protoreflect.Descriptor) []byte {
	var path []int
	for d := message; d.Parent() != nil; d = d.Parent() {
		index := d.Index()
		if parent, nested := d.Parent().(protoreflect.MessageDescriptor); nested {
			for i := range d.Index() {
				if p.isHidden(parent.Messages().Get(i)) {
					index--
				}
			}
		}
		path = append(path, index)
	}
	if slices.Equal(path, []int{0}) {
		path = nil
	}
	b := binary.AppendVarint(nil, int64(len(path)))
	for _, index := range slices.Backward(path) {
		b = binary.AppendVarint(b, int64(index))
	}
	return b
}
