// Package differential_test sends the same requests to "logtool serve" and to a real Kafka,
// and compares the answers field by field.
//
// A scenario runs once against each broker, with the same seed and the same versions. Its
// course must not depend on the answers, except for the ids that they hand out.
package differential_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/interop"
)

var (
	only  = flag.String("scenarios", "", "run only the scenarios that match this `expression`, and skip the checks of coverage")
	seeds = flag.Int("seeds", interop.Size(15, 60), "the number of seeds; 15 of them cover all versions")
	trace = flag.Bool("trace", false, "show the requests that led to each difference")
)

type scenario struct {
	name string
	play func(*session)
	// alone is for a scenario whose names have no prefix, so that two runs of it would meet.
	alone bool
	// few is for a scenario that needs only two seeds to cover its versions. The short form runs three.
	few bool
}

func scenarios() []scenario {
	return slices.Concat(clusterScenarios, logScenarios, groupScenarios, shareScenarios, transactionScenarios, securityScenarios, configScenarios, operatorScenarios)
}

// broker is one side of the comparison.
type broker struct {
	addr, saslAddr, dir string
	isKafka             bool
	secureAddr, ca      string // of Kafka only
}

// settings are given to both brokers.
var settings = map[string]string{
	"auto.create.topics.enable":        "true",
	"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"super.users":                      "User:ANONYMOUS",
	"sasl.enabled.mechanisms":          "PLAIN,SCRAM-SHA-256",
	"group.initial.rebalance.delay.ms": "0",
	"offsets.topic.num.partitions":     "1",
	"log.segment.delete.delay.ms":      "100",
	"log.retention.ms":                 "-1",

	"transaction.state.log.num.partitions": "1",
}

const (
	plainUser = "stranger" // has no rights
	password  = "a long password"
)

func startKafka(t *testing.T) broker {
	const login = "listener.name.sasl_plaintext.%s.sasl.jaas.config"
	config := map[string]string{
		fmt.Sprintf(login, "plain"):                             fmt.Sprintf("org.apache.kafka.common.security.plain.PlainLoginModule required user_%s=%q;", plainUser, password),
		fmt.Sprintf(login, "scram-sha-256"):                     "org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"listener.name.sasl_ssl.sasl.enabled.mechanisms":        "SCRAM-SHA-256",
		"listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
		// Maintenance, batching and a busy machine would make the answers depend on time.
		"broker.session.timeout.ms":              "600000",
		"log.cleaner.backoff.ms":                 "3600000",
		"log.initial.task.delay.ms":              "3600000",
		"group.coordinator.append.linger.ms":     "0",
		"group.consumer.assignment.interval.ms":  "0",
		"group.consumer.assignor.offload.enable": "false",
		"group.share.assignment.interval.ms":     "0",
		"group.share.assignor.offload.enable":    "false",
		"share.coordinator.append.linger.ms":     "0",
		"controller.quorum.append.linger.ms":     "0",
	}
	maps.Copy(config, settings)
	ca := pki.New(t)
	b := interop.StartKafka(t, interop.BrokerOptions{
		Classpath: interop.BuildJava(t, "differential/pom.xml"), SASL: true, Keystore: ca.Issue("kafka", time.Hour), Config: config,
		Features: []string{"eligible.leader.replicas.version=0"}, // is for several replicas, and sets min.insync.replicas
	})
	return broker{b.Addr, b.SASLAddr, b.LogDir, true, b.TLSAddr, ca.Path}
}

func startServer(t *testing.T) broker {
	dir, users := t.TempDir(), filepath.Join(t.TempDir(), "users.json")
	add := exec.Command(interop.LogtoolPath(t), "users", "add", users, plainUser)
	add.Stdin = strings.NewReader(password)
	out, err := add.CombinedOutput()
	require.NoError(t, err, "%s", out)
	args := []string{"serve", dir, "--users", users, "--set", "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"}
	for key, value := range settings {
		args = append(args, "--set", key+"="+value)
	}
	p := interop.StartProcess(t, exec.Command(interop.LogtoolPath(t), args...))
	var addrs [][]string
	p.Await("the server listens", func() bool {
		addrs = regexp.MustCompile(`(?m)^serving .* on ([\d.:]+).*\n`).FindAllStringSubmatch(p.Output(), -1)
		return len(addrs) == 2
	})
	t.Cleanup(func() { require.Empty(t, regexp.MustCompile(`.*(level=ERROR|panic).*`).FindAllString(p.Output(), 5)) })
	return broker{addrs[0][1], addrs[1][1], dir, false, "", ""}
}

// A run is one scenario with one seed, on both brokers.
type run struct {
	scenario
	seed        int
	kafka, ours *session
}

func TestAnswersAreKafkas(t *testing.T) {
	ours, kafka := startServer(t), startKafka(t)
	served := servedVersions(t, ours)
	require.NoError(t, newSession(kafka, "start-", 0, served).play(awaitCoordinators))
	require.NoError(t, newSession(ours, "start-", 0, served).play(awaitCoordinators))

	var runs []run
	var playing sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, sc := range scenarios() {
		if !regexp.MustCompile(*only).MatchString(sc.name) {
			continue
		}
		var turn sync.Mutex
		var broken atomic.Bool // spares the other seeds the wait
		for seed := range *seeds {
			if sc.few && seed >= interop.Size(3, *seeds) && *only == "" {
				break
			}
			prefix := fmt.Sprintf("%s%d-", sc.name, seed)
			r := run{sc, seed, newSession(kafka, prefix, seed, served), newSession(ours, prefix, seed, served)}
			runs = append(runs, r)
			playing.Go(func() {
				if sc.alone {
					turn.Lock()
					defer turn.Unlock()
				}
				slots <- struct{}{}
				defer func() { <-slots }()
				for _, s := range []*session{r.kafka, r.ours} {
					if broken.Load() {
						return
					}
					if err := s.play(sc.play); err != nil && !broken.Swap(true) {
						t.Errorf("%s, seed %d, Kafka %v: %v", sc.name, seed, s.isKafka, err)
					}
				}
			})
		}
	}
	playing.Wait()

	var found []difference
	for _, r := range runs {
		found = append(found, r.differences()...)
	}
	unexpected, unused := sortOut(found)
	report(t, unexpected)
	if *only == "" {
		require.Empty(t, unused, "these differences do not occur: remove them from the test and from the page")
		require.Empty(t, uncovered(served, runs), "these requests are served and not compared")
	}
	t.Run("logtool", func(t *testing.T) { runLogtoolScripts(t, kafka) })
}

// versions has the range of versions of each request.
type versions map[kmsg.Key]kmsg.ApiVersionsResponseApiKey

func servedVersions(t *testing.T, b broker) versions {
	served := versions{}
	require.NoError(t, newSession(b, "", 0, nil).play(func(s *session) {
		for _, k := range s.conn.roundTrip(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
			served[kmsg.Key(k.ApiKey)] = k
		}
	}))
	// Both brokers list versions of Produce that they refuse.
	served[kmsg.Produce] = kmsg.ApiVersionsResponseApiKey{MinVersion: 3, MaxVersion: served[kmsg.Produce].MaxVersion}
	return served
}

func uncovered(served versions, runs []run) (missing []string) {
	answered := map[[2]int16]bool{}
	for _, r := range runs {
		for _, e := range r.ours.exchanges {
			if e.resp != nil {
				answered[[2]int16{e.req.Key(), e.req.GetVersion()}] = true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(served)) {
		for v := served[key].MinVersion; v <= served[key].MaxVersion; v++ {
			if !answered[[2]int16{key.Int16(), v}] {
				missing = append(missing, fmt.Sprintf("%s version %d", key.Name(), v))
			}
		}
	}
	return missing
}

// A difference is one field in the answers to one request.
type difference struct {
	request, label string
	field          string // such as Topics[a].Partitions[0].ErrorCode
	kafka, ours    string
	version        int16
	run            run
	step           int
}

const absent = "absent"

func (r run) differences() (found []difference) {
	for i, k := range r.kafka.exchanges[:min(len(r.kafka.exchanges), len(r.ours.exchanges))] {
		want, got := r.kafka.fields(k), r.ours.fields(r.ours.exchanges[i])
		both := maps.Clone(want)
		maps.Copy(both, got)
		var missing []string // entries that one side lacks as a whole
		for _, field := range slices.Sorted(maps.Keys(both)) {
			if want[field] == got[field] || slices.ContainsFunc(missing, func(entry string) bool { return strings.HasPrefix(field, entry) }) {
				continue
			}
			if want[field] == present || got[field] == present || field == "" {
				missing = append(missing, field)
			}
			found = append(found, difference{
				kmsg.NameForKey(k.req.Key()), k.label, field, cmp.Or(want[field], absent), cmp.Or(got[field], absent), k.req.GetVersion(), r, i,
			})
		}
	}
	if k, o := len(r.kafka.exchanges), len(r.ours.exchanges); k != o {
		found = append(found, difference{label: r.name, field: "number of requests", kafka: fmt.Sprint(k), ours: fmt.Sprint(o), run: r})
	}
	return found
}

var entryKeys = regexp.MustCompile(`\[[^\]]*\]`)

// subject names the case and the field without the keys of its entries.
func (d difference) subject() string {
	return fmt.Sprintf("%s (%s) %s", d.request, d.label, entryKeys.ReplaceAllString(d.field, ""))
}

// report shows the first difference of each kind.
func report(t *testing.T, found []difference) {
	bySubject := map[string][]difference{}
	for _, d := range found {
		kind := d.subject()
		if strings.HasSuffix(d.field, "ErrorCode") || strings.HasSuffix(d.field, "Source") {
			kind += d.kafka + d.ours
		}
		bySubject[kind] = append(bySubject[kind], d)
	}
	for _, subject := range slices.Sorted(maps.Keys(bySubject)) {
		var versions []int16
		for _, d := range bySubject[subject] {
			versions = append(versions, d.version)
		}
		slices.Sort(versions)
		d := bySubject[subject][0]
		t.Errorf("%s (%s) %s: Kafka %.100s, here %.100s (%s seed %d; versions %v)",
			d.request, d.label, d.field, d.kafka, d.ours, d.run.name, d.run.seed, slices.Compact(versions))
		if *trace {
			for _, e := range d.run.kafka.exchanges[:d.step+1] {
				t.Logf("  %s: %s -> %s", e.label, asJSON(e.req), asJSON(e.resp))
			}
		}
	}
}
