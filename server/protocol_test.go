package server_test

import (
	"encoding/binary"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/server"
)

func TestAPIVersions(t *testing.T) {
	_, c := start(t)
	c.send(&kmsg.ApiVersionsRequest{Version: 99})
	refused := receive[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{})
	is(t, 35, refused.ErrorCode)
	is(t, []kmsg.ApiVersionsResponseApiKey{{ApiKey: 18, MaxVersion: 4}}, refused.ApiKeys)

	lowest := map[int16]int16{}
	for _, k := range ask(c, &kmsg.ApiVersionsRequest{Version: 3}).ApiKeys {
		lowest[k.ApiKey] = k.MinVersion
	}
	// librdkafka wants Produce listed from 0, Java wants InitProducerId, and kafka-go sends
	// old versions without asking.
	require.Subset(t, lowest, map[int16]int16{0: 0, 22: 0, 1: 4, 2: 1, 3: 0, 8: 2, 9: 1, 10: 0, 11: 0, 12: 0, 13: 0, 14: 0})
}

// randomize fills a request with values that are likely to mean something.
func randomize(r *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if tags, ok := v.Field(i).Addr().Interface().(*kmsg.Tags); !ok {
				randomize(r, v.Field(i))
			} else if v.Type().Name() != "FetchRequestReplicaState" {
				tags.Set(99, []byte("unknown"))
			}
		}
	case reflect.Slice:
		n := r.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			randomize(r, v.Index(i))
		}
	case reflect.Pointer:
		if r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			randomize(r, v.Elem())
		}
	case reflect.String:
		v.SetString([]string{"t", "t", "", "\xff/", "cleanup.policy", "__consumer_offsets"}[r.IntN(6)])
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt([]int64{0, 0, 1, 2, -1, -1, math.MinInt32, math.MinInt64}[r.IntN(8)])
	}
}

// everyRequest makes a request for each version that the server lists.
func everyRequest(c *client, r *rand.Rand) (all []kmsg.Request) {
	for _, k := range ask(c, &kmsg.ApiVersionsRequest{}).ApiKeys {
		for version := k.MinVersion; version <= k.MaxVersion; version++ {
			req := kmsg.RequestForKey(k.ApiKey)
			require.LessOrEqual(c.t, version, req.MaxVersion())
			randomize(r, reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			if produce, ok := req.(*kmsg.ProduceRequest); ok {
				produce.Acks = 1
			}
			all = append(all, req)
		}
	}
	return all
}

func TestEveryListedVersionIsAnswered(t *testing.T) {
	t.Parallel()
	_, c := start(t, new(journal).option(), option(func(o *server.Options) { o.NoDeleteTopics = true }))
	r := rand.New(rand.NewPCG(1, 1))
	for range 10 {
		for _, req := range everyRequest(c, r) {
			c.send(req)
			receive[kmsg.Response](c, req)
		}
	}
}

func sized(b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }

// hugeCount is 2^31-1 as a varint.
var hugeCount = []byte{0xff, 0xff, 0xff, 0xff, 0x07}

func FuzzRequest(f *testing.F) {
	testkit.CapMemory(f)
	var log journal
	b, c := start(f, log.option(), option(func(o *server.Options) { o.NoAutoCreate = true }))
	r := rand.New(rand.NewPCG(2, 2))
	for _, req := range everyRequest(c, r) {
		body := frame(req, 0)[4:]
		f.Add(slices.Insert(body, 8+r.IntN(len(body)-8), hugeCount...))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) > 1 && (kmsg.Key(body[1]) == kmsg.CreateTopics || kmsg.Key(body[1]) == kmsg.CreatePartitions) {
			return // thousands of new partitions would look like a hang
		}
		c := dial(t, b.Addr())
		c.write(sized(body))
		c.Conn.(*net.TCPConn).CloseWrite()
		_, err := io.Copy(io.Discard, c)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Empty(t, log.with("after a panic"))
	})
}

func TestBadRequestsCloseTheConnectionWithOneLine(t *testing.T) {
	var log journal
	b, good := start(t, log.option())
	heartbeat := frame(&kmsg.HeartbeatRequest{Version: 4}, 0)[4:]
	for reason, sent := range map[string][]byte{
		"socket.request.max.bytes":  {0x7f, 0, 0, 0},
		"claims -1 bytes":           {0xff, 0xff, 0xff, 0xff},
		"speaks HTTP":               []byte("GET / HTTP/1.1\r\n"),
		"speaks TLS":                {0x16, 3, 1, 2, 0},
		"(key 999) version 0":       sized([]byte{3, 0xe7, 0, 0, 0, 0, 0, 0}),
		"only versions 4 to 18":     frame(&kmsg.FetchRequest{Version: 3}, 0),
		"client id is longer":       sized([]byte{0, 3, 0, 0, 0, 0, 0, 0, 1, 1}),
		"exceeds the bytes":         sized(slices.Concat(heartbeat[:len(heartbeat)-1], hugeCount)),
		"more than 32767 bytes":     sized(slices.Concat(heartbeat[:11], binary.AppendUvarint(nil, 1<<15+1), make([]byte, 1<<15), heartbeat[12:])),
		"more than 500000 entries":  frame(&kmsg.DescribeGroupsRequest{Version: 5, Groups: make([]string, 500_001)}, 0),
		"ends after 2 of 100663288": {6, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c, lines := dial(t, b.Addr()), len(log.with(""))
		c.write(sent)
		c.Conn.(*net.TCPConn).CloseWrite()
		c.requireClosed()
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(20<<20), reason)
		added := log.with("")[lines:]
		require.Len(t, added, 1, reason)
		require.Contains(t, added[0], reason)
		require.Contains(t, added[0], "peer="+c.LocalAddr().String())
	}
	is(t, 0, good.produce("t", 0, batch("a")).ErrorCode)
}
