//go:build linux

// Command bare is the floor of the matrix: it does only the work that no broker can avoid.
// It reads a batch from the socket, checks its CRC, decompresses it, writes it to a file, and
// serves it with sendfile. It looks at no record, and has no index on disk, producer state,
// limits or recovery. It tunes its sockets as logtool does, and understands only the clients of
// the matrix and Kafka's Java producer.
//
//	bare DIR ADDRESS never|always
package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/tuning"
)

var (
	be      = binary.BigEndian
	buffers = sync.Pool{New: func() any { return new([]byte) }}
	topics  sync.Map // []*partition by name
	// versions are the last ones without tags, so a fetch response ends with its records.
	versions = map[kmsg.Key]int16{kmsg.ApiVersions: 9, kmsg.Metadata: 8, kmsg.CreateTopics: 4, kmsg.InitProducerID: 1, kmsg.Produce: 8, kmsg.ListOffsets: 5, kmsg.Fetch: 11}
)

func main() {
	l := tuning.Listener(must(net.Listen("tcp", os.Args[2])).(*net.TCPListener))
	for {
		go serve(must(l.Accept()))
	}
}

func serve(c net.Conn) {
	defer c.Close()
	in, size := bufio.NewReader(c), uint32(0)
	for binary.Read(in, be, &size) == nil {
		buf := buffers.Get().(*[]byte)
		*buf = slices.Grow((*buf)[:0], int(size))[:size]
		if _, err := io.ReadFull(in, *buf); err != nil {
			return
		}
		handle(c, *buf)
		buffers.Put(buf)
	}
}

func handle(c net.Conn, b []byte) {
	req := kmsg.RequestForKey(int16(be.Uint16(b)))
	if req.SetVersion(int16(be.Uint16(b[2:]))); !req.IsFlexible() {
		check(req.ReadFrom(b[10+be.Uint16(b[8:]):]))
	}
	resp := req.ResponseKind()
	var records io.LimitedReader
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		resp.Topics = []kmsg.ProduceResponseTopic{produce(req.(*kmsg.ProduceRequest).Topics[0])}
	case *kmsg.FetchResponse:
		t := req.(*kmsg.FetchRequest).Topics[0]
		p := t.Partitions[0]
		records = partitions(t.Topic)[p.Partition].read(p.FetchOffset, int64(p.PartitionMaxBytes))
		resp.Topics = []kmsg.FetchResponseTopic{{Topic: t.Topic, Partitions: []kmsg.FetchResponseTopicPartition{{Partition: p.Partition, PreferredReadReplica: -1}}}}
		if records.N == 0 {
			return // the reader has everything, and hangs up
		}
	default:
		administer(req, resp, c.LocalAddr().(*net.TCPAddr))
	}
	out := resp.AppendTo(b[:8]) // keeps the correlation id
	be.PutUint32(out, uint32(len(out)-4)+uint32(records.N))
	if records.N > 0 {
		be.PutUint32(out[len(out)-4:], uint32(records.N))
		defer io.Copy(c, &records)
	}
	c.Write(out)
}

// produce writes all batches of a request to the file of the first, so that one sync covers them. Only
// Kafka's Java producer sends several, and nothing reads its records from this server.
func produce(t kmsg.ProduceRequestTopic) kmsg.ProduceResponseTopic {
	out, file := kmsg.ProduceResponseTopic{Topic: t.Topic}, partitions(t.Topic)[t.Partitions[0].Partition]
	for i, p := range t.Partitions {
		base := file.append(p.Records, os.Args[3] == "always" && i == len(t.Partitions)-1)
		out.Partitions = append(out.Partitions, kmsg.ProduceResponseTopicPartition{Partition: p.Partition, BaseOffset: base, LogAppendTime: -1})
	}
	return out
}

func administer(req kmsg.Request, resp kmsg.Response, self *net.TCPAddr) {
	switch resp := resp.(type) {
	case *kmsg.ApiVersionsResponse:
		for key, version := range versions {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: version})
		}
	case *kmsg.InitProducerIDResponse:
		resp.ProducerID = 1
	case *kmsg.CreateTopicsResponse:
		t := req.(*kmsg.CreateTopicsRequest).Topics[0]
		all := make([]*partition, t.NumPartitions)
		for i := range all {
			all[i] = newPartition(os.Args[1])
		}
		topics.Store(t.Topic, all)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: t.Topic}}
	case *kmsg.ListOffsetsResponse:
		t := req.(*kmsg.ListOffsetsRequest).Topics[0]
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: t.Topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Partition: t.Partitions[0].Partition}}}}
	case *kmsg.MetadataResponse:
		resp.ControllerID, resp.Brokers = 0, []kmsg.MetadataResponseBroker{{Host: self.IP.String(), Port: int32(self.Port)}}
		for _, t := range req.(*kmsg.MetadataRequest).Topics {
			out := kmsg.MetadataResponseTopic{Topic: t.Topic}
			for n := range partitions(*t.Topic) {
				out.Partitions = append(out.Partitions, kmsg.MetadataResponseTopicPartition{Partition: int32(n)})
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
}

func partitions(topic string) []*partition {
	all, _ := topics.Load(topic)
	return all.([]*partition)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
