package cli

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// service shows a server as a managed service with one or more brokers. Its rule answers each request: it
// gets the number of the broker, and a function that passes the request on. A nil answer closes the connection.
type service struct {
	t       *testing.T
	backend string
	sockets []net.Listener
	rule    func(broker int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response
}

func newService(t *testing.T, to side, brokers int, rule func(int, kmsg.Request, func() kmsg.Response) kmsg.Response) string {
	s := &service{t: t, backend: to.Addr(), rule: rule}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for range brokers {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { socket.Close() })
		s.sockets = append(s.sockets, socket)
	}
	for broker, socket := range s.sockets {
		running.Go(func() {
			for conn, err := socket.Accept(); err == nil; conn, err = socket.Accept() {
				running.Go(func() { s.serve(broker, conn) })
			}
		})
	}
	return "kafka://" + s.sockets[0].Addr().String()
}

func readFrame(conn net.Conn) ([]byte, error) {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(conn, frame)
	return frame, err
}

func writeFrame(conn net.Conn, frame []byte) {
	_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)) // the next read fails too
}

func (s *service) serve(broker int, near net.Conn) {
	defer near.Close()
	far, err := net.Dial("tcp", s.backend)
	if !assert.NoError(s.t, err) {
		return
	}
	defer far.Close()
	for frame, err := readFrame(near); err == nil; frame, err = readFrame(near) {
		req := kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
		req.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
		body, header := frame[10+binary.BigEndian.Uint16(frame[8:]):], slices.Clone(frame[4:8])
		if req.IsFlexible() {
			body = body[1:]
		}
		if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
			header = append(header, 0)
		}
		assert.NoError(s.t, req.ReadFrom(body))
		resp := s.rule(broker, req, func() kmsg.Response {
			writeFrame(far, frame)
			answer, err := readFrame(far)
			resp := req.ResponseKind()
			if assert.NoError(s.t, err) {
				assert.NoError(s.t, resp.ReadFrom(answer[len(header):]))
			}
			return resp
		})
		if resp == nil {
			return
		}
		s.advertise(resp)
		writeFrame(near, resp.AppendTo(header))
		if throttled, ok := resp.(kmsg.ThrottleResponse); ok {
			millis, _ := throttled.Throttle()
			time.Sleep(time.Duration(millis) * time.Millisecond) // as Kafka does, read nothing during the pause
		}
	}
}

// advertise names the service's brokers. The first one has the server's node id.
func (s *service) advertise(resp kmsg.Response) {
	port := func(broker int) int32 { return int32(s.sockets[broker].Addr().(*net.TCPAddr).Port) }
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		resp.Brokers = nil
		for broker := range s.sockets {
			resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(1 + broker), Host: "127.0.0.1", Port: port(broker)})
		}
	case *kmsg.FindCoordinatorResponse:
		resp.Port = port(0)
		for i := range resp.Coordinators {
			resp.Coordinators[i].Port = port(0)
		}
	}
}

func TestCopyOutlastsBrokersThatDoNotKnowANewTopic(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	for n := range 20 {
		from.CreateTopic(fmt.Sprint("t", n), 2)
	}
	var hidden atomic.Int64
	url := newService(t, to, 3, func(broker int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if meta, ok := resp.(*kmsg.MetadataResponse); ok && broker > 0 {
			for i, topic := range meta.Topics {
				meta.Topics[i] = kmsg.MetadataResponseTopic{Topic: topic.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code}
				hidden.Add(1)
			}
		}
		if settings, ok := resp.(*kmsg.DescribeConfigsResponse); ok && broker > 0 {
			settings.Resources[0].ErrorCode, settings.Resources[0].Configs = kerr.UnknownTopicOrPartition.Code, nil
		}
		return resp
	})
	for _, want := range []string{"copied 3 records", "copied 0 records"} {
		got := run(t, "copy", from.path(), url)
		require.Equal(t, []any{0, ""}, []any{got.status, got.stderr})
		require.Contains(t, got.stdout, want)
	}
	require.Equal(t, from.records(), to.records())
	require.Greater(t, hidden.Load(), int64(20))
}

func TestEveryCopyWarnsOfATargetThatDeletesMore(t *testing.T) {
	from := newSide(t, servertest.WithTopic("orders", 1, "retention.ms=-1"))
	to := newSide(t, servertest.WithOptions(func(_ *server.Options, dir *seglog.DirOptions) { dir.Log.RetentionTime = 7 * 24 * time.Hour }))
	from.add(0, 5)
	url := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		create, ok := req.(*kmsg.CreateTopicsRequest)
		if !ok || !slices.ContainsFunc(create.Topics[0].Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return c.Name == "retention.ms" }) {
			return pass()
		}
		return &kmsg.CreateTopicsResponse{Version: create.Version, Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "orders", ErrorCode: kerr.PolicyViolation.Code}}}
	})
	warnings := func() string {
		got := run(t, "copy", from.path(), url)
		require.Zero(t, got.status, got.stderr)
		return got.stderr
	}
	for range 2 {
		require.Contains(t, warnings(), "orders has retention.ms=604800000 in the target, and -1 in the source, so the target deletes records")
	}
	succeeds(t, "topics", "alter", to.url+"/orders", "--set", "retention.ms=-1")
	require.Empty(t, warnings())
	for _, setting := range []string{"retention.bytes=5000", "cleanup.policy=compact", "max.message.bytes=9999"} {
		key, _, _ := strings.Cut(setting, "=")
		succeeds(t, "topics", "alter", to.url+"/orders", "--set", setting)
		require.Contains(t, warnings(), "orders has "+setting+" in the target")
		succeeds(t, "topics", "alter", to.url+"/orders", "--unset", key)
	}
	testkit.DeleteBefore(t, to.log("orders", 0), 2)
	require.Contains(t, warnings(), "orders-0: the target has deleted copied records that the source still has")
	testkit.DeleteBefore(t, from.log("orders", 0), 2)
	require.Empty(t, warnings())
}

func TestEveryRecordThatTheSourceHasAcceptedArrives(t *testing.T) {
	config, err := server.ConfigFromProperties(map[string]string{"message.max.bytes": "3000000", "log.cleanup.policy": "compact"})
	require.NoError(t, err)
	from := newSide(t, servertest.WithTopic("orders", 1), servertest.WithOptions(func(o *server.Options, dir *seglog.DirOptions) { *o, *dir = config.Server, config.Dir }))
	_, err = from.log("orders", 0).Append([]seglog.Record{{Key: []byte("k"), Value: testkit.Noise(2_000_000)}}, nil)
	require.NoError(t, err)
	require.NotContains(t, succeeds(t, "topics", "describe", from.url+"/orders"), "cleanup.policy", "a default is not the topic's own")
	backup, store := t.TempDir(), t.TempDir()
	_, err = from.Dir().Backup(t.Context(), backup)
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), backup, store, nil)
	require.NoError(t, err)
	for _, source := range []string{from.path(), urlOfStore(t, backup), from.url} {
		to := newSide(t)
		got := run(t, "copy", source, to.url)
		require.Equal(t, []any{0, ""}, []any{got.status, got.stderr}, source)
		require.Equal(t, from.records(), to.records())
		require.Subset(t, to.Dir().TopicSettings("orders"), map[string]string{"max.message.bytes": "3000000", "cleanup.policy": "compact"}, source)
	}

	// As in the directory of a Kafka broker, the limit is recorded nowhere.
	require.NoError(t, os.Remove(filepath.Join(store, "seglog.server")))
	require.NoError(t, os.Remove(filepath.Join(store, "seglog.topics")))
	to := newSide(t)
	got := run(t, "copy", store, to.url)
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "orders gets max.message.bytes=25")
	require.Equal(t, from.records(), to.records())
}

func TestCopyUsesNoCodecThatTheTargetRefuses(t *testing.T) {
	for _, accepted := range [][]record.Codec{{record.None, record.Gzip}, {record.None}} {
		from, to := twoSides(t, "compression.type=zstd")
		from.add(0, 50)
		url := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
			produce, ok := req.(*kmsg.ProduceRequest)
			if !ok {
				return pass()
			}
			b, err := record.Parse(produce.Topics[0].Partitions[0].Records)
			if assert.NoError(t, err) && slices.Contains(accepted, b.Codec()) {
				assert.True(t, produce.Topics[0].Topic != "orders" || b.Codec() == accepted[len(accepted)-1], b.Codec())
				return pass()
			}
			refusal := kmsg.ProduceResponseTopic{Topic: produce.Topics[0].Topic, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.UnsupportedForMessageFormat.Code}}}
			return &kmsg.ProduceResponse{Version: produce.Version, Topics: []kmsg.ProduceResponseTopic{refusal}}
		})
		succeeds(t, "copy", from.path(), url)
		require.Equal(t, from.records(), to.records())
	}
}

// withLogin returns a service that offers one mechanism, and lets in whom the function `accepts` accepts.
func withLogin(t *testing.T, to side, mechanism string, accepts func(message string) bool) string {
	return newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		switch req := req.(type) {
		case *kmsg.SASLHandshakeRequest:
			assert.Equal(t, mechanism, req.Mechanism)
			return req.ResponseKind()
		case *kmsg.SASLAuthenticateRequest:
			resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			if !accepts(string(req.SASLAuthBytes)) {
				resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
			} else if mechanism == "AWS_MSK_IAM" {
				resp.SASLAuthBytes = []byte(`{"version":"2020_10_22"}`)
			}
			return resp
		}
		return pass()
	})
}

func writeClientFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestLoginsWithAToken(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	url := withLogin(t, to, "OAUTHBEARER", func(message string) bool { return message == "n,,\x01auth=Bearer a.b.c\x01logicalCluster=lkc\x01\x01" })
	issuer := string(s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if id, secret, _ := r.BasicAuth(); id == "app" && secret == "hush" && r.FormValue("grant_type") == "client_credentials" && r.FormValue("scope") == "kafka" {
			fmt.Fprint(w, `{"access_token":"a.b.c","expires_in":3600}`)
			return
		}
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error":"invalid_client"}`)
	}))
	const (
		start    = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
		endpoint = "sasl.oauthbearer.token.endpoint.url="
		jaas     = "\nsasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required extension_logicalCluster='lkc' "
	)
	file := func(text string) string { return urlOfStore(t, writeClientFile(t, "token", text)) }
	for text, reason := range map[string]string{
		endpoint + file("\ufeffa.b.c\r\n") + jaas + ";":                                "",
		endpoint + issuer + jaas + `clientId="app" clientSecret="hush" scope="kafka";`: "",
		endpoint + issuer + jaas + ";\nsasl.oauthbearer.client.credentials.client.id=app\nsasl.oauthbearer.client.credentials.client.secret=hush\nsasl.oauthbearer.scope=kafka":                                 "",
		endpoint + issuer + "\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=app\nsasl.oauthbearer.client.secret=hush\nsasl.oauthbearer.scope=kafka\nsasl.oauthbearer.extensions=logicalCluster=lkc": "",
		jaas + `oauth.token.endpoint.uri="` + issuer + `" oauth.client.id=app oauth.client.secret=hush oauth.scope=kafka;`:                                                                                      "",
		endpoint + issuer + jaas + `clientId="app" clientSecret="hush!";`:                                                                                                                                       "the token endpoint refused the client id, the secret, the scope or the audience (HTTP 401 invalid_client)",
		endpoint + issuer + jaas + ";":                      "client.properties: line 4: OAUTHBEARER needs a client id",
		endpoint + file("hush.expired") + jaas + ";":        "the broker refused the token",
		endpoint + file(`{"token": "hush"}`) + jaas + ";":   "must have one token as plain text",
		endpoint + "issuer/token" + jaas + ";":              "client.properties: line 3: sasl.oauthbearer.token.endpoint.url must begin",
		"sasl.login.callback.handler.class=com.acme.Handle": "client.properties: line 2: OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url",
	} {
		got := run(t, "copy", from.path(), url, "--client-config", writeClientFile(t, "client.properties", start+text))
		assert.Equal(t, reason == "", got.status == 0, "%s\n%s", text, got.stderr)
		assert.Contains(t, got.stderr, reason, text)
		assert.NotContains(t, got.stderr, "hush")
	}
	require.Equal(t, from.records(), to.records())
}

func TestLoginsWithAWSCredentials(t *testing.T) {
	s3test.NewMock(t).Setenv(t)
	t.Setenv("AWS_REGION", "eu-west-3")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeClientFile(t, "credentials", "[other]\naws_access_key_id=other\naws_secret_access_key=hush\n"))
	url := withLogin(t, newSide(t), "AWS_MSK_IAM", func(message string) bool {
		var signed map[string]string
		assert.NoError(t, json.Unmarshal([]byte(message), &signed))
		assert.Equal(t, "kafka-cluster:Connect", signed["action"])
		return strings.HasPrefix(signed["x-amz-credential"], s3test.AccessKey+"/") && strings.Contains(signed["x-amz-credential"], "/eu-west-3/kafka-cluster/")
	})
	const iam = "sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required"
	for text, reason := range map[string]string{
		iam + ";": "",
		"sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler": "",
		iam + ` awsProfileName="other";`:  "the broker refused the AWS credentials",
		iam + ` awsProfileName="absent";`: "line 3: read the AWS settings",
		iam + ` awsRoleArn="arn";`:        "line 3: sasl.jaas.config: awsRoleArn is not supported",
	} {
		got := run(t, "ls", url, "--client-config", writeClientFile(t, "client.properties", "security.protocol=SASL_PLAINTEXT\n"+text))
		assert.Equal(t, reason == "", got.status == 0, "%s\n%s", text, got.stderr)
		assert.Contains(t, got.stderr, reason, text)
	}
}

func TestErrorsInAClientFileNameItsLine(t *testing.T) {
	url := newSide(t).url
	const sasl = "# comment\r\nsecurity.protocol=SASL_SSL\r\n"
	for text, want := range map[string]string{
		"\n\nsecurity.protocol=\"SSL\"":                                    "line 3: security.protocol is",
		"a=b\nsecurity.protocl=SSL":                                        "line 2: unknown key",
		sasl + "sasl.mechanism=GSSAPI":                                     "line 3: the SASL mechanism",
		sasl + "a=b\\\n c\nsasl.jaas.config=a.PlainLoginModule required\n": "line 5: sasl.jaas.config has no options",
		sasl + "ssl.truststore.location=absent.pem":                        "line 3: open absent.pem",
		sasl + "sasl.username=a\nssl.certificate.location=absent.pem":      "line 4: open absent.pem",
	} {
		path := writeClientFile(t, "client.properties", text)
		for _, args := range [][]string{{"ls", url, "--client-config", path}, {"copy", url, url, "--source-config", path}} {
			got := run(t, args...)
			assert.Equal(t, app.StatusUsage, got.status)
			assert.Contains(t, got.stderr, path+": "+want)
		}
	}
}

func TestLsListsTheInternalTopicsOfABrokerLast(t *testing.T) {
	from, _ := twoSides(t)
	from.commit("billing", 0)
	lines := strings.Split(succeeds(t, "ls", from.url), "\n")
	require.Regexp(t, `^orders `, lines[1])
	require.Regexp(t, `^__consumer_offsets `, lines[2])
}
