package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// side is a running broker that a copy reads or writes, through its URL or its directory.
type side struct {
	*servertest.Broker
	t   *testing.T
	url string
}

func newSide(t *testing.T, opts ...servertest.Option) side {
	// The records have old timestamps, so retention would delete them in a test that takes over 30 seconds.
	noRetention := servertest.WithOptions(func(_ *server.Options, dir *seglog.DirOptions) { dir.InitialTaskDelay = time.Hour })
	b := servertest.New(t, append([]servertest.Option{noRetention}, opts...)...)
	return side{b, t, "kafka://" + b.Addr()}
}

// twoSides returns a source with the topic orders of one partition, and an empty target.
func twoSides(t *testing.T, settings ...string) (from, to side) {
	return newSide(t, servertest.WithTopic("orders", 1, settings...)), newSide(t)
}

func (s side) path() string { return s.Dir().Path() }

func (s side) log(topic string, n int32) *seglog.Log {
	log, err := s.Dir().Partition(topic, n)
	require.NoError(s.t, err)
	return log
}

// add appends one batch to orders-0. The records have the same timestamp, or earlier ones than before.
func (s side) add(from, to int) {
	var batch []seglog.Record
	for n := from; n < to; n++ {
		batch = append(batch, seglog.Record{Timestamp: 1e12 - int64(n/10), Key: fmt.Appendf(nil, "k%d", n), Value: []byte(strconv.Itoa(n))})
	}
	_, err := s.log("orders", 0).Append(batch, nil)
	require.NoError(s.t, err)
}

func committedIn(t *testing.T, log *seglog.Log, from int64) (all []seglog.Record) {
	for r, err := range log.Records(t.Context(), from, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		require.NoError(t, err)
		r = r.Clone()
		if r.Offset = 0; len(r.Headers) == 0 {
			r.Headers = nil
		}
		all = append(all, r)
	}
	return all
}

// records returns what a read_committed consumer gets from orders-0, without the offsets.
func (s side) records() []seglog.Record {
	return committedIn(s.t, s.log("orders", 0), seglog.FromStart)
}

func (s side) values() (text string) {
	if _, err := s.Dir().Partition("orders", 0); err != nil {
		return ""
	}
	for _, r := range s.records() {
		text += string(r.Value) + " "
	}
	return strings.TrimSpace(text)
}

var orders0 = offsetslog.TopicPartition{Topic: "orders"}

func (s side) commit(group string, offset int64) {
	require.NoError(s.t, s.Server().Groups().Commit(s.t.Context(), offsetslog.CommitRequest{
		Group: group, Offsets: []offsetslog.Commit{{TopicPartition: orders0, Offset: offset, LeaderEpoch: -1}},
	}))
}

func (s side) offset(group string) int64 {
	got, err := s.Server().Groups().Fetch(s.t.Context(), offsetslog.FetchRequest{Group: group, Partitions: []offsetslog.TopicPartition{orders0}})
	require.NoError(s.t, err)
	return got[0].Offset
}

// unread returns what a group would read next.
func (s side) unread(group string) []seglog.Record {
	return committedIn(s.t, s.log("orders", 0), s.offset(group))
}

func (s side) recreate() {
	succeeds(s.t, "topics", "delete", s.url+"/orders", "--yes")
	s.CreateTopic("orders", 1)
}

func stops(t *testing.T, why string, args ...string) result {
	t.Helper()
	got := run(t, append([]string{"copy"}, args...)...)
	require.Equal(t, app.StatusFailed, got.status, got.stderr)
	require.Contains(t, got.stderr, why)
	return got
}

// startCopy runs a copy beside the test.
func startCopy(t *testing.T, args ...string) *served {
	ctx, cancel := context.WithCancel(t.Context())
	s := &served{t: t, cancel: cancel, done: make(chan struct{})}
	env := app.System()
	env.Stdout, env.Stderr = s, s
	go func() {
		defer close(s.done)
		s.status = Run(ctx, env, append([]string{"copy"}, args...))
	}()
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *served) awaitExit() int {
	select {
	case <-s.done:
	case <-time.After(time.Minute):
		s.t.Fatalf("it does not end: %s", s.text())
	}
	return s.status
}

func readOnly(t *testing.T, path string) *seglog.Log {
	log, err := seglog.Open(path, seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	return log
}

const kafkasFiles = "../../../../testdata/kafka/"

// Kafka has written these files, with all codecs, null keys and values, headers, gaps and transactions.
func TestCopyKeepsEveryCommittedRecord(t *testing.T) {
	first, second, golden := newSide(t), newSide(t), filepath.FromSlash(kafkasFiles+"4.3.1")
	succeeds(t, "copy", golden, first.url)
	succeeds(t, "copy", first.url, second.url)
	require.Contains(t, succeeds(t, "copy", golden, first.url), "copied 0 records")
	topics := second.Dir().Topics()
	require.Greater(t, len(topics), 20)
	for _, topic := range topics {
		if strings.HasPrefix(topic, "_") {
			continue
		}
		want := committedIn(t, readOnly(t, filepath.Join(golden, topic+"-0")), seglog.FromStart)
		require.NotEmpty(t, want, topic)
		require.Equal(t, want, committedIn(t, second.log(topic, 0), seglog.FromStart), topic)
	}
	require.Equal(t, "compact", second.Dir().TopicSettings("compacted")["cleanup.policy"])
	require.Equal(t, "CreateTime", second.Dir().TopicSettings("logappend")["message.timestamp.type"])
	for b, err := range second.log("client-zstd", 0).Batches(t.Context(), 0, &seglog.IterOptions{To: 1}) {
		require.NoError(t, err)
		require.Equal(t, record.Zstd, b.Codec())
	}
}

func TestCopyFromAClusterLeavesAbortedRecordsOut(t *testing.T) {
	data, url := serveTransactions(t)
	to := newSide(t)
	got := run(t, "copy", url, to.url)
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "where a transaction is open")
	for n := range int32(2) {
		require.Equal(t, committedIn(t, readOnly(t, filepath.Join(data, fmt.Sprint("orders-", n))), 0), committedIn(t, to.log("orders", n), 0))
	}
}

func TestCopyConvertsLegacyMessages(t *testing.T) {
	effort.Slow(t)
	logs, err := filepath.Glob(filepath.FromSlash(kafkasFiles + "legacy/*-0"))
	require.NoError(t, err)
	require.NotEmpty(t, logs)
	to, dir := newSide(t), t.TempDir()
	for _, path := range logs {
		name := filepath.Base(path)
		succeeds(t, "copy", path, to.url)
		succeeds(t, "copy", path, dir)
		want := committedIn(t, readOnly(t, path), seglog.FromStart)
		require.Equal(t, want, committedIn(t, to.log(strings.TrimSuffix(name, "-0"), 0), 0), name)
		require.Equal(t, want, committedIn(t, readOnly(t, filepath.Join(dir, name)), seglog.FromStart), name)
		require.Contains(t, succeeds(t, "copy", path, dir), "copied 0 records")
	}
}

// Each group must have the same records left on both sides, wherever it stands: at 0, in a gap, in an
// aborted transaction, on a marker, or at the end.
func TestCopyTranslatesEveryOffsetExactly(t *testing.T) {
	from, to := twoSides(t)
	log := from.log("orders", 0)
	for round := range 3 {
		for n := range int64(60) { // enough gaps for several pages of pairs
			p := seglog.Producer{ID: 100*int64(round) + n, Transactional: true}
			_, err := log.Append([]seglog.Record{{Timestamp: 5, Value: fmt.Append(nil, p.ID)}, {Timestamp: 4}}, &seglog.AppendOptions{Producer: &p})
			require.NoError(t, err)
			_, err = log.EndTransaction(p, []seglog.TransactionResult{seglog.Commit, seglog.Commit, seglog.Abort}[n%3], nil)
			require.NoError(t, err)
		}
		succeeds(t, "copy", from.path(), to.url)
	}
	end := log.Offsets().End
	for offset := int64(0); offset <= end; offset += 2 {
		from.commit(fmt.Sprint("g", offset), offset)
	}
	succeeds(t, "copy", from.path(), to.url)
	for offset := int64(0); offset <= end; offset += 2 {
		group := fmt.Sprint("g", offset)
		require.Equal(t, from.unread(group), to.unread(group), group)
	}
	require.Zero(t, to.offset("g0"))
}

func TestCopyMovesNoGroupAheadOfItsDataOrBack(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 30)
	from.commit("billing", 25)
	succeeds(t, "copy", from.path(), to.url, "--to", "10")
	require.EqualValues(t, 10, to.offset("billing"))
	succeeds(t, "copy", from.path(), to.url, "--no-groups")
	require.Len(t, to.unread("billing"), 20)
	require.Contains(t, succeeds(t, "copy", from.path(), to.url), "moved 1 group")
	require.Len(t, to.unread("billing"), 5)

	to.commit("billing", 29)
	got := run(t, "copy", from.path(), to.url)
	require.Zero(t, got.status)
	require.Contains(t, got.stdout, "moved 0 groups")
	require.Contains(t, got.stderr, `the group "billing" has a higher offset in the target`)
	require.EqualValues(t, 29, to.offset("billing"))

	member, err := kgo.NewClient(kgo.SeedBrokers(to.Addr()), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	require.NoError(t, err)
	defer member.Close()
	require.NoError(t, member.PollFetches(t.Context()).Err())
	from.commit("billing", 30)
	got = run(t, "copy", from.path(), to.url)
	require.Zero(t, got.status)
	require.Contains(t, got.stderr, `the group "billing" has members in the target`)
	require.EqualValues(t, 29, to.offset("billing"))
}

func TestCopyMovesNoGroupPastTheRecordsOfOthers(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	to.add(100, 101)
	from.add(3, 6)
	from.commit("billing", 5)
	require.Contains(t, run(t, "copy", from.path(), to.url).stderr, "records of other writers")
	require.Equal(t, "0 1 2 100 3 4 5", to.values())
	require.Equal(t, "100", string(to.unread("billing")[0].Value))

	other, _ := twoSides(t)
	other.add(7, 9)
	stops(t, "its id in the source is", other.path(), to.url)
	stops(t, `the target already has records, and the copy "other" has not written them; the copy "default" has written`, other.path(), to.url, "--name", "other")
	succeeds(t, "copy", other.path(), to.url, "--name", "other", "--merge")
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, "0 1 2 100 3 4 5 7 8", to.values())
	stops(t, "are the same topic", from.path(), from.url, "--merge")
}

func TestCopyWarnsOfAnIgnoredStartAndOfASecondNameForItsSource(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 5)
	require.Empty(t, run(t, "copy", from.path(), to.url, "--from", "3").stderr)
	require.Contains(t, run(t, "copy", from.path(), to.url, "--from", "start").stderr, "--from has no effect")
	require.Equal(t, "3 4", to.values())
	require.Contains(t, run(t, "copy", from.path(), to.url, "--name", "typo", "--merge").stderr, `the copy "default" has copied the topic orders`)
}

// Each answer of a copy is lost in turn. Its request has taken effect, as at a kill right after it.
func TestCopyWritesEachRecordOnceWhicheverAnswerIsLost(t *testing.T) {
	from, to := twoSides(t)
	n := 0
	for _, kind := range []kmsg.Key{kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.Produce, kmsg.EndTxn} {
		for spared := range 3 {
			from.add(n, n+5)
			n += 5
			from.commit("billing", int64(n-2))
			to.Inject(kind, spared, server.Fault{})
			to.Inject(kind, 1, server.Fault{DropResponse: true})
			for tries := 0; run(t, "copy", from.path(), to.url).status != 0; tries++ {
				require.Less(t, tries, 2)
			}
			require.Equal(t, from.records(), to.records(), "%s after %d", kind.Name(), spared)
			require.Equal(t, from.unread("billing"), to.unread("billing"))
		}
	}
}

func TestCopyReportsRetentionThatOvertakesIt(t *testing.T) {
	from, to := twoSides(t)
	dir := t.TempDir()
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	succeeds(t, "copy", from.url, dir)
	from.add(3, 8)
	from.CreateTopic("other", 1)
	_, err := from.log("other", 0).Append([]seglog.Record{{Value: []byte("x")}}, nil)
	require.NoError(t, err)
	require.NoError(t, from.log("orders", 0).DeleteBefore(6))
	for _, args := range [][]string{{from.path(), to.url}, {from.url, dir}} {
		got := stops(t, "orders-0: retention has overtaken the copy: the source has deleted the offsets 3 to 5", args...)
		require.Contains(t, got.stdout, "copied 1 record", "the other topic continues")
		require.Contains(t, succeeds(t, "copy", args[0], args[1], "--force", "orders"), "copied ")
		succeeds(t, "copy", args[0], args[1])
	}
	require.Equal(t, "0 1 2 6 7", to.values())
	require.Equal(t, to.records(), committedIn(t, readOnly(t, filepath.Join(dir, "orders-0")), 0))
}

func TestCopyNoticesWhatChangedOnEitherSide(t *testing.T) {
	truncate := func(s side, offset int64) { require.NoError(s.t, s.log("orders", 0).ForceTruncateTo(offset)) }
	for name, c := range map[string]struct {
		change      func(from, to side)
		why, forced string
	}{
		"source re-created": {func(from, _ side) { from.recreate(); from.add(10, 15) }, "the topic was re-created: its id in the source", "0 1 2 10 11 12 13 14"},
		"source truncated":  {func(from, _ side) { truncate(from, 2) }, "the source ends at offset 2", "0 1 2 0 1"},
		"tail replaced":     {func(from, _ side) { truncate(from, 2); from.add(7, 10) }, "another record at offset 2", "0 1 2 0 1 7 8 9"},
		"target re-created": {func(_, to side) { to.recreate() }, "the topic was re-created: its id in the target", "0 1 2"},
		"target deleted":    {func(_, to side) { succeeds(to.t, "topics", "delete", to.url+"/orders", "--yes") }, "it was deleted in the target", "0 1 2"},
		"target truncated":  {func(_, to side) { truncate(to, 0) }, "the target ends at offset 0", "0 1 2"},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := twoSides(t)
			from.add(0, 2)
			from.add(2, 3)
			succeeds(t, "copy", from.path(), to.url)
			c.change(from, to)
			before := to.values()
			stops(t, c.why, from.path(), to.url)
			require.Equal(t, before, to.values())
			succeeds(t, "copy", from.path(), to.url, "--force", "ord*")
			succeeds(t, "copy", from.path(), to.url, "--force", "ord*")
			require.Equal(t, c.forced, to.values())
		})
	}
}

func TestCopyDoesNotRepeatItselfWithoutItsPosition(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	state := to.log(mirror.StateTopic, 0)
	end := state.Offsets().End
	from.add(3, 6)
	succeeds(t, "copy", from.path(), to.url)
	require.NoError(t, state.ForceTruncateTo(end))
	stops(t, "has lost their position", from.path(), to.url)

	_, err := state.Append([]seglog.Record{{Key: []byte("default/orders/0"), Value: []byte(`{"version":2}`)}}, nil)
	require.NoError(t, err)
	stops(t, "it has version 2, and this seglog reads version 1", from.path(), to.url)
	succeeds(t, "topics", "delete", to.url+"/"+mirror.StateTopic, "--yes")
	stops(t, "the target already has records", from.path(), to.url)
	require.Equal(t, "0 1 2 3 4 5", to.values())
}

func TestCopyNamesAHangingTransactionAndContinuesAfterItsAbort(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	from.add(3, 6)
	hanging := &seglog.AppendOptions{Producer: &seglog.Producer{ID: 5055, Transactional: true}}
	_, err := to.log("orders", 0).Append(from.records()[3:], hanging)
	require.NoError(t, err)
	_, err = to.log(mirror.StateTopic, 0).Append([]seglog.Record{{Key: []byte("default/orders/0"), Value: []byte("{}")}}, hanging)
	require.NoError(t, err)
	got := stops(t, "the target has a hanging transaction", from.path(), to.url)
	_, advice, _ := strings.Cut(got.stderr, "try: logtool ")
	found := run(t, strings.Fields(advice)...).stdout
	require.Regexp(t, `_seglog_copy-0 +5055 .* hanging`, found)
	require.Regexp(t, `orders-0 +5055 .* hanging`, found)

	following := startCopy(t, from.path(), to.url, "--follow")
	require.Eventually(t, func() bool { return strings.Contains(following.text(), "hanging transaction") }, time.Minute, time.Millisecond)
	for _, topic := range []string{"orders", mirror.StateTopic} {
		succeeds(t, "transactions", to.url+"/"+topic+"/0", "--abort", "5055", "--yes")
	}
	require.Eventually(t, func() bool { return to.values() == "0 1 2 3 4 5" }, time.Minute, time.Millisecond)
}

func TestCopySplitsBatchesAboveTheTargetsLimit(t *testing.T) {
	from, to := twoSides(t)
	to.CreateTopic("orders", 1, "max.message.bytes=500")
	from.add(0, 1000)
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, from.records(), to.records())
	_, err := from.log("orders", 0).Append([]seglog.Record{{Value: make([]byte, 600)}}, nil)
	require.NoError(t, err)
	stops(t, "a record is too large for the target: that at offset 1000", from.path(), to.url)
	succeeds(t, "topics", "alter", to.url+"/orders", "--set", "max.message.bytes=1000")
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, from.records(), to.records())
}

func TestARefusedRecordStopsOnlyItsPartition(t *testing.T) {
	from, to := newSide(t, servertest.WithTopic("orders", 2)), newSide(t, servertest.WithTopic("orders", 1, "cleanup.policy=compact"))
	from.add(0, 3)
	from.commit("billing", 2)
	_, err := from.log("orders", 1).Append([]seglog.Record{{Value: []byte("no key")}}, nil)
	require.NoError(t, err)
	stops(t, "orders-1: the target refuses a record at or after offset 0, and the copy stays at offset 0", from.path(), to.url)
	require.Equal(t, "0 1 2", to.values())
	require.Equal(t, from.unread("billing"), to.unread("billing"), "its own aborted records are not those of others")
}

func TestCopyFollowsUntilALaterCopyTakesOver(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 2)
	first := startCopy(t, from.path(), to.url, "--follow")
	eventually(t, "the old records arrive", func() bool { return to.values() == "0 1" })
	to.Restart()
	from.add(2, 4)
	from.CreateTopic("later", 2)
	from.commit("billing", 3)
	eventually(t, "all follows", func() bool {
		return to.values() == "0 1 2 3" && to.offset("billing") > 0 && to.Dir().Incarnation("later", 1).Serial > 0
	})
	require.Equal(t, from.unread("billing"), to.unread("billing"))

	second := startCopy(t, from.url, to.url, "--follow")
	n := 4
	eventually(t, "the first copy ends", func() bool {
		from.add(n, n+1)
		n++
		return strings.Contains(first.text(), "another copy with this name has taken over")
	})
	require.Equal(t, app.StatusFailed, first.awaitExit())
	from.Restart()
	from.add(n, n+1)
	eventually(t, "the second copy continues", func() bool { return to.values() == from.values() })
	from.recreate()
	require.Equal(t, app.StatusFailed, second.awaitExit())
	require.Regexp(t, "re-created|created again", second.text())
}

func TestCopyReadsAStore(t *testing.T) {
	from, to := twoSides(t, "retention.ms=1000000000000000", "cleanup.policy=compact,delete")
	from.add(0, 5)
	from.commit("billing", 3)
	data, store := t.TempDir(), urlOfStore(t, t.TempDir())
	succeeds(t, "copy", from.path(), data)
	succeeds(t, "backup", data, store)
	succeeds(t, "copy", store, to.url)
	require.Equal(t, from.records(), to.records())
	require.Equal(t, from.unread("billing"), to.unread("billing"))
	require.Equal(t, "compact,delete", to.Dir().TopicSettings("orders")["cleanup.policy"])
	from.add(5, 7)
	require.Contains(t, succeeds(t, "copy", from.path(), to.url), "copied 2 records", "the directory continues where its store ended")
}

func TestCopyKeepsForEverWhatHasNoKnownRetention(t *testing.T) {
	data, to := t.TempDir(), newSide(t)
	require.Zero(t, runWithInput(t, "a\n", "append", filepath.Join(data, "orders-0"), "--create").status)
	succeeds(t, "copy", data, to.url)
	require.Equal(t, "-1", to.Dir().TopicSettings("orders")["retention.ms"])
}

func TestCopyRefusesWrongArguments(t *testing.T) {
	from, to := twoSides(t)
	dir := filepath.Join(t.TempDir(), "new")
	names := strings.NewReplacer("DIR", from.path(), "URL", to.url, "NEW", dir, "SOURCE", from.url, "GOLDEN", kafkasFiles+"4.3.1", "STORE", urlOfStore(t, dir))
	for command, want := range map[string]string{
		"copy DIR":                                    "2 want two arguments",
		"copy DIR DIR":                                "2 the same directory",
		"copy DIR DIR/orders-0":                       "2 is a single log",
		"copy DIR STORE":                              "2 TO must be a directory or a kafka:// URL",
		"copy DIR GOLDEN":                             "1 belongs to a Kafka broker",
		"copy SOURCE DIR":                             "5 lock",
		"copy DIR URL/renamed":                        "2 topics keep their names",
		"copy DIR URL --name a/b":                     "2 is invalid",
		"copy DIR URL --topic [":                      "2 neither a topic nor a glob",
		"copy DIR URL --topic none":                   `4 there is no topic "none"`,
		"copy DIR URL --topic __consumer_offsets":     "4 there is no topic",
		"copy DIR URL -f --to 5":                      "2 exclude each other",
		"copy DIR URL --user me":                      "2 there is no password",
		"copy DIR NEW --tls":                          "2 applies only to a kafka:// URL",
		"copy SOURCE NEW --merge":                     "2 only if TO is a cluster",
		"copy SOURCE/none NEW":                        "4 there is no topic to copy",
		"copy NEW URL":                                "1 new",
		"copy STORE URL -f":                           "2 --follow needs",
		"serve NEW --forward-name a":                  "2 needs --forward",
		"serve NEW --forward=":                        "2 --forward is empty",
		"serve NEW --forward URL/orders":              "2 the URL names a topic",
		"serve NEW --forward URL --forward-topic=":    "2 is empty",
		"serve NEW --forward URL --tls-ca NEW/ca.pem": "2 ca.pem",
	} {
		args := strings.Fields(command)
		for i := range args {
			args[i] = names.Replace(args[i])
		}
		got := run(t, args...)
		status, text, _ := strings.Cut(want, " ")
		require.Equal(t, status, strconv.Itoa(got.status), "%s: %s", command, got.stderr)
		require.Contains(t, got.stderr, text, command)
	}
	_, err := os.Stat(dir)
	require.ErrorIs(t, err, os.ErrNotExist)
	require.NotContains(t, to.Dir().Topics(), mirror.StateTopic)
}
