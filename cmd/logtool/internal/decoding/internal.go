package decoding

import (
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/txn"
)

// internalFormat adds the fields of a key, or of the value if that is not nil. It adds none for a type of
// record that it does not know.
type internalFormat func(obj *app.Object, key, value []byte) error

var internalFormats = map[string]internalFormat{offsetslog.Topic: offsetsFormat, txn.Topic: transactionFormat, share.Topic: shareFormat}

func (format internalFormat) decode(key, value []byte) *Part {
	p := &Part{}
	text := app.BareObject(func(obj *app.Object) { p.Err = format(obj, key, value) })
	if p.Err == nil && string(text) != "{}" {
		p.JSON = text
	}
	return p
}

func offsetsFormat(obj *app.Object, key, value []byte) error {
	k, err := offsetslog.ParseKey(key)
	switch {
	case err != nil || !k.Type.Known():
		return err
	case value == nil:
		AddOffsetsKey(obj, k)
	case k.Type.IsOffset() || k.Type == offsetslog.GroupKey:
		return AddOffsetsValue(obj, k, value)
	}
	return nil
}

// AddOffsetsKey adds the fields of a key in __consumer_offsets.
func AddOffsetsKey(obj *app.Object, k offsetslog.Key) {
	obj.Int("key_type", int64(k.Type)).Text("group", k.Group)
	switch {
	case k.Type.IsOffset():
		obj.Text("topic", k.Topic).Int("partition", int64(k.Partition))
	case k.Regex != "":
		obj.Text("regex", k.Regex)
	case k.Member != "":
		obj.Text("member", k.Member)
	}
}

// AddOffsetsValue adds the fields of a value in __consumer_offsets, or else its bytes.
func AddOffsetsValue(obj *app.Object, k offsetslog.Key, value []byte) error {
	switch {
	case k.Type.IsOffset():
		c, version, err := offsetslog.ParseOffsetValue(value)
		if err != nil {
			obj.Base64("value", value)
			return err
		}
		obj.Int("value_version", int64(version)).Int("offset", c.Offset)
		app.OptionalInt(obj, "leader_epoch", int64(c.LeaderEpoch))
		obj.Bytes("metadata", []byte(c.Metadata)).Time("committed", c.CommitTimestamp).Time("expires", c.ExpireTimestamp)
	case k.Type == offsetslog.GroupKey:
		g, version, err := offsetslog.ParseGroupValue(value)
		if err != nil {
			obj.Base64("value", value)
			return err
		}
		obj.Int("value_version", int64(version)).Text("protocol_type", g.ProtocolType).Int("generation", int64(g.Generation))
		obj.Array("members", func() {
			for _, m := range g.Members {
				obj.Element(func() { obj.Text("member", m.ID).Text("client_id", m.ClientID).Text("client_host", m.ClientHost) })
			}
		})
	default:
		obj.Base64("value", value)
	}
	return nil
}

func transactionFormat(obj *app.Object, key, value []byte) error {
	m, known, err := txn.ParseRecord(key, value)
	switch {
	case err != nil || !known:
	case value == nil:
		obj.Text("transactional_id", m.ID)
	default:
		AddTransaction(obj, m)
	}
	return err
}

// AddTransaction adds the state of a transactional id.
func AddTransaction(obj *app.Object, m txn.Metadata) *app.Object {
	partitions := make([]string, len(m.Partitions))
	for i, tp := range m.Partitions {
		partitions[i] = tp.String()
	}
	return obj.String("state", m.State.String()).Int("producer_id", m.ProducerID).Int("epoch", int64(m.Epoch)).Int("timeout_ms", m.Timeout.Milliseconds()).
		Time("started", m.Started).Time("updated", m.Updated).Value("partitions", partitions)
}

func shareFormat(obj *app.Object, key, value []byte) error {
	r, known, err := share.ParseRecord(key, value)
	switch {
	case err != nil || !known:
	case value == nil:
		obj.Text("group", r.Group).String("topic_id", checkpoint.UUID(r.Partition.TopicID).String()).Int("partition", int64(r.Partition.Number)).Bool("snapshot", r.Snapshot)
	default:
		app.OptionalInt(obj, "start_offset", r.Start)
		obj.Array("ranges", func() {
			for _, s := range r.Ranges {
				obj.Element(func() {
					obj.Int("first_offset", s.First).Int("last_offset", s.Last).String("state", s.State).Int("deliveries", int64(s.Deliveries))
				})
			}
		})
	}
	return err
}
