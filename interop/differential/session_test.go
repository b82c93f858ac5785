package differential_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/level"
)

// patience bounds each wait. It matters only when the test fails.
const patience = time.Minute

// session plays a scenario against one broker. Its methods panic when they cannot go on.
type session struct {
	broker
	*rand.Rand
	prefix    string // of all names, so that scenarios can share the broker
	seed      int
	served    versions
	pinned    map[kmsg.Key]int16
	conn      *conn
	conns     []*conn
	exchanges []exchange
	aliases   map[any]string // for the ids that each broker chooses itself
	barriers  int
}

// exchange is a request that is compared. resp is nil if the broker closed the connection.
type exchange struct {
	label string
	req   kmsg.Request
	resp  kmsg.Response
}

func newSession(b broker, prefix string, seed int, served versions) *session {
	h := fnv.New64()
	io.WriteString(h, prefix)
	return &session{
		broker: b, Rand: rand.New(rand.NewPCG(h.Sum64(), level.Seed())), prefix: prefix, seed: seed, served: served,
		pinned: map[kmsg.Key]int16{}, aliases: map[any]string{},
	}
}

func (s *session) play(scenario func(*session)) (err error) {
	defer func() {
		for _, c := range s.conns {
			c.close()
		}
		if p := recover(); p != nil {
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}
	}()
	s.conn = s.dial(s.addr)
	scenario(s)
	return nil
}

func (s *session) name(suffix string) string { return s.prefix + suffix }

func oneOf[T any](s *session, values ...T) T { return values[s.IntN(len(values))] }

func (s *session) coin() bool { return s.IntN(2) == 0 }

// version goes through all versions as the seed rises. The first seed has the newest.
func (s *session) version(key kmsg.Key) int16 {
	if v, ok := s.pinned[key]; ok {
		return v
	}
	r := s.served[key]
	return r.MaxVersion - int16(s.seed)%(r.MaxVersion-r.MinVersion+1)
}

// within keeps the later requests of a kind between two versions.
func (s *session) within(key kmsg.Key, low, high int16) {
	high = min(high, s.served[key].MaxVersion)
	s.pinned[key] = high - int16(s.seed)%(high-low+1)
}

// since keeps the later requests of a kind at or above a version.
func (s *session) since(key kmsg.Key, low int16) { s.within(key, low, s.served[key].MaxVersion) }

// typed lets the compiler find the response of a request.
type typed[Resp any] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (Resp, error)
}

// verifying keeps apart the requests that Kafka may check with its transaction coordinator.
// It checks concurrent ones together, and then chooses all error codes by the version of one.
var verifying sync.Mutex

// ask sends a request whose answer is compared.
func ask[Resp kmsg.Response](s *session, label string, req typed[Resp]) Resp {
	if key := kmsg.Key(req.Key()); s.isKafka && (key == kmsg.Produce || key == kmsg.TxnOffsetCommit) {
		verifying.Lock()
		defer verifying.Unlock()
	}
	return begin(s, s.conn, label, req)()
}

// begin sends a request whose answer is compared, and returns a function that waits for it.
// A closed connection gives an empty response.
func begin[Resp kmsg.Response](s *session, c *conn, label string, req typed[Resp]) func() Resp {
	req.SetVersion(s.version(kmsg.Key(req.Key())))
	c.send(req)
	return func() Resp {
		resp := c.receive(req)
		s.await("the transaction's markers are written", func() bool {
			if r, ok := resp.(*kmsg.InitProducerIDResponse); !ok || r.ErrorCode != concurrentTransactions {
				return true
			}
			resp = c.roundTrip(req)
			return false
		})
		s.exchanges = append(s.exchanges, exchange{label, req, resp})
		if resp == nil {
			return req.ResponseKind().(Resp)
		}
		s.learn(resp)
		return resp.(Resp)
	}
}

// peek sends a request in the newest version, and does not compare the answer.
func peek[Resp kmsg.Response](s *session, req typed[Resp]) Resp {
	req.SetVersion(s.served[kmsg.Key(req.Key())].MaxVersion)
	resp := s.conns[0].roundTrip(req)
	s.learn(resp)
	return resp.(Resp)
}

// learn gives an alias to each id that the broker hands out.
func (s *session) learn(resp kmsg.Response) {
	alias := func(id any, name string) {
		if s.aliases[id] == "" && id != "" && id != int64(-1) && id != [16]byte{} && id != sessionID(0) {
			s.aliases[id] = fmt.Sprintf("<%s>", name)
		}
	}
	step := fmt.Sprint("id of step ", len(s.exchanges))
	switch r := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		alias(r.ProducerID, step)
	case *kmsg.JoinGroupResponse:
		alias(r.MemberID, step)
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.MemberID != nil && len(*r.MemberID) > 1 { // the scenarios' own ids are single letters
			alias(*r.MemberID, step)
		}
	case *kmsg.FetchResponse:
		alias(sessionID(r.SessionID), step)
	case *kmsg.CreateTopicsResponse:
		for _, t := range r.Topics {
			alias(t.TopicID, "id of "+strings.TrimPrefix(t.Topic, s.prefix))
		}
	case *kmsg.MetadataResponse:
		for _, t := range r.Topics {
			if t.ErrorCode == 0 {
				alias(t.TopicID, "id of "+strings.TrimPrefix(*t.Topic, s.prefix))
			}
		}
	}
}

type sessionID int32

func (s *session) await(what string, done func() bool) {
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !done(); pause = min(2*pause, 20*time.Millisecond) {
		if time.Now().After(deadline) {
			panic("waited in vain until " + what)
		}
		time.Sleep(pause) // Kafka answers many requests before it has applied them
	}
}

// settle waits until Kafka's broker has applied all that its controller has answered. It
// applies changes in order, and begins with what describing a quota shows: when a second
// change of a quota shows, everything before the first is complete.
func (s *session) settle() {
	if !s.isKafka {
		return
	}
	user := "barrier-" + s.prefix
	for range 2 {
		s.barriers++
		peek(s, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{quotaOf(&user, "producer_byte_rate", float64(s.barriers))}})
		s.await("the broker has caught up", func() bool {
			entries := peek(s, quotasOf(user)).Entries
			return len(entries) == 1 && entries[0].Values[0].Value == float64(s.barriers)
		})
	}
}

// conn connects again after the broker has closed it.
type conn struct {
	addr        string
	socket      net.Conn
	correlation int32
}

func (s *session) dial(addr string) *conn {
	s.conns = append(s.conns, &conn{addr: addr})
	return s.conns[len(s.conns)-1]
}

func (c *conn) close() {
	if c.socket != nil {
		c.socket.Close()
		c.socket = nil
	}
}

func (c *conn) send(req kmsg.Request) {
	if c.socket == nil {
		c.socket = must(net.Dial("tcp", c.addr))
	}
	c.correlation++
	c.socket.SetDeadline(time.Now().Add(patience))
	_, _ = c.socket.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("client")).AppendRequest(nil, req, c.correlation)) // receive sees a failure
}

// receive returns nil if the broker has closed the connection.
func (c *conn) receive(req kmsg.Request) kmsg.Response {
	var head struct{ Size, Correlation int32 }
	if err := binary.Read(c.socket, binary.BigEndian, &head); errors.Is(err, os.ErrDeadlineExceeded) {
		panic("no answer to " + asJSON(req))
	} else if err != nil {
		c.close()
		return nil
	}
	if head.Correlation != c.correlation {
		panic("the answer to another request instead of " + asJSON(req))
	}
	body := make([]byte, head.Size-4)
	must(io.ReadFull(c.socket, body))
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:] // no tags in the header
	}
	return must(resp, resp.ReadFrom(body))
}

func (c *conn) roundTrip(req kmsg.Request) kmsg.Response {
	c.send(req)
	return c.receive(req)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func asJSON(v any) string {
	return fmt.Sprintf("%T%.1500s", v, strings.ReplaceAll(string(must(json.Marshal(v))), `,"UnknownTags":{}`, ""))
}
