package differential_test

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
)

// started separates the times that tests give from those of the brokers' clocks.
var started = time.Now().UnixMilli()

// present marks an entry of a list.
const present = "present"

// keyFields identify an entry of a list whose order is free. Other lists keep their order.
var keyFields = []string{
	"ApiKey", "Group", "GroupID", "TransactionalID", "Topic", "TopicID", "Partition", "MemberID", "ProducerID", "FirstOffset", "Key", "Name", "User", "Mechanism",
	"ResourceType", "ResourceName", "ResourcePatternType", "Principal", "Host", "Operation", "PermissionType", "Entity", "Type",
}

// flattener turns a response into a value for each field. It replaces what each broker
// chooses for itself: ids, addresses, paths and the readings of its clock.
type flattener struct {
	*session
	out map[string]string
	// ownOnly leaves out what belongs to other scenarios.
	ownOnly bool
	// anyEpoch hides the epochs of a share group. Kafka counts the creation of states too.
	anyEpoch bool
}

func (s *session) fields(e exchange) map[string]string {
	if e.resp == nil {
		return map[string]string{"": "a closed connection"}
	}
	f := flattener{s, map[string]string{"": "an answer"}, strings.HasPrefix(e.label, "all"), strings.HasPrefix(kmsg.NameForKey(e.req.Key()), "ShareGroup")}
	f.walk("", "", reflect.ValueOf(e.resp).Elem())
	return f.out
}

func (f flattener) walk(path, name string, v reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil():
		f.out[path] = "null"
	case v.Kind() == reflect.Pointer:
		f.walk(path, name, v.Elem())
	case name == "UnknownTags":
		tags := v.Interface().(kmsg.Tags)
		tags.Each(func(n uint32, b []byte) { f.out[fmt.Sprint(path, n)] = fmt.Sprintf("%x", b) })
	case (name == "RecordBatches" || name == "Records" && v.Type() == reflect.TypeFor[[]byte]()) && v.Len() > 0:
		f.walk(path, "", reflect.ValueOf(new(decode(v.Bytes()))).Elem())
	case v.Kind() == reflect.Struct:
		if p, ok := v.Addr().Interface().(*kmsg.FetchResponseTopicPartition); ok {
			v = reflect.ValueOf(f.withoutLaterAborts(path, *p)).Elem()
		}
		for i := range v.NumField() {
			field := v.Type().Field(i).Name
			f.walk(strings.TrimPrefix(path+"."+field, "."), field, v.Field(i))
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		f.entries(path, v)
	default:
		f.out[path] = f.text(name, v)
	}
}

// withoutLaterAborts moves the aborted transactions that begin after the last record to a field of their own.
func (f flattener) withoutLaterAborts(path string, p kmsg.FetchResponseTopicPartition) *kmsg.FetchResponseTopicPartition {
	last := int64(-1)
	for _, b := range decode(p.RecordBatches).Batches {
		last = b.Batch.LastOffset
	}
	n := len(p.AbortedTransactions)
	p.AbortedTransactions = slices.DeleteFunc(slices.Clone(p.AbortedTransactions), func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool { return t.FirstOffset > last })
	f.out[path+".LaterAborts"] = fmt.Sprint(n - len(p.AbortedTransactions))
	return &p
}

func (f flattener) entries(path string, list reflect.Value) {
	repeats := map[string]int{}
	for i := range list.Len() {
		key := cmp.Or(f.key(list.Index(i)), strconv.Itoa(i))
		if f.ownOnly && f.foreign(list.Index(i)) || key == strconv.Quote(jitter) && !strings.HasPrefix(f.prefix, "brokerconfigs") {
			continue
		}
		if repeats[key]++; repeats[key] > 1 {
			key += fmt.Sprint(" #", repeats[key])
		}
		entry := fmt.Sprintf("%s[%s]", path, strings.NewReplacer("[", "", "]", "", `"`, "").Replace(key))
		f.walk(entry, "", list.Index(i))
		f.out[entry] = present
	}
}

func (f flattener) key(entry reflect.Value) string {
	var parts []string
	for _, name := range keyFields {
		if v := entry.FieldByName(name); v.IsValid() && !(name == "TopicID" && len(parts) > 0) && !(name == "Topic" && v.IsZero() && entry.FieldByName("TopicID").IsValid()) {
			parts = append(parts, f.text(name, v))
		}
	}
	return strings.Join(parts, " ")
}

func (f flattener) foreign(entry reflect.Value) bool {
	if r, ok := entry.Interface().(kmsg.ListConfigResourcesResponseConfigResource); ok {
		return !strings.HasPrefix(r.Name, f.prefix)
	}
	for _, name := range []string{"Group", "TransactionalID", "Topic", "User", "Entity"} {
		if v := reflect.Indirect(entry.FieldByName(name)); v.IsValid() {
			return !strings.Contains(asJSON(v.Interface()), `"`+f.prefix)
		}
	}
	return false
}

func (f flattener) text(name string, v reflect.Value) string {
	if v = reflect.Indirect(v); !v.IsValid() {
		return "null"
	}
	switch x := v.Interface().(type) {
	case []byte:
		if x == nil {
			return "null"
		}
		return fmt.Sprintf("%.60q (%d bytes, checksum %x)", x, len(x), crc32.ChecksumIEEE(x))
	case [16]byte:
		return cmp.Or(f.aliases[x], fmt.Sprintf("%x", x))
	case string:
		if name == "ClusterID" && x != "" || x == f.dir {
			return "<its own>"
		}
		return cmp.Or(f.aliases[x], strconv.Quote(strings.ReplaceAll(x, f.prefix, "")))
	case int32:
		if port := fmt.Sprint(":", x); name == "Port" && (strings.HasSuffix(f.addr, port) || strings.HasSuffix(f.saslAddr, port)) {
			return "<its own>"
		} else if name == "SessionID" && x != 0 {
			return f.aliases[sessionID(x)]
		} else if f.anyEpoch && strings.HasSuffix(name, "Epoch") && x > 0 {
			return "<an epoch>"
		} else if name == "MemberEpoch" && x > 0 && f.isKafka { // clients only send it back
			return fmt.Sprint(x - 1)
		}
	case int64:
		if name == "ProducerID" && f.aliases[x] != "" {
			return f.aliases[x]
		} else if strings.Contains(name, "Time") && x >= started && x <= time.Now().UnixMilli() {
			return "<now>"
		} else if (name == "TotalBytes" || name == "UsableBytes") && x > 0 {
			return "<of its disk>"
		}
	}
	var items []string
	switch v.Kind() {
	case reflect.Struct:
		return f.key(v)
	case reflect.Slice:
		for i := range v.Len() {
			items = append(items, f.text(name, v.Index(i)))
		}
		slices.Sort(items)
		return fmt.Sprint(items)
	}
	return fmt.Sprint(v.Interface())
}

// batch is a record batch without the checksum, which covers ids and times.
type batch struct {
	BaseOffset, LastOffset, ProducerID, BaseTimestamp, MaxTimestamp int64
	LeaderEpoch, BaseSequence                                       int32
	ProducerEpoch                                                   int16
	Attributes                                                      int16
	Records                                                         []batchRecord
}

type batchRecord struct {
	Offset, Timestamp int64
	KeyBytes, Value   []byte
	Headers           string
}

// decode ignores a part of a batch at the end, as clients do.
func decode(b []byte) (out struct{ Batches []struct{ Batch batch } }) {
	for {
		in, err := record.Parse(b)
		if err != nil {
			return out
		}
		one := batch{
			in.BaseOffset(), in.LastOffset(), in.ProducerID(), in.BaseTimestamp(), in.MaxTimestamp(),
			in.LeaderEpoch(), in.BaseSequence(), in.ProducerEpoch(), int16(in.Attributes()), nil,
		}
		must(in, in.Check())
		for r, err := range in.Records(new(record.Iterator)) {
			must(r, err)
			one.Records = append(one.Records, batchRecord{r.Offset, r.Timestamp, slices.Clone(r.Key), slices.Clone(r.Value), fmt.Sprintf("%#v", r.Headers)})
		}
		out.Batches, b = append(out.Batches, struct{ Batch batch }{one}), b[in.Size():]
	}
}
