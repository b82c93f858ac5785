package serve_test

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

func consoleOf(t *testing.T, p *interop.Process) string {
	line := regexp.MustCompile(`console on (\S+)/\n`)
	p.Await("the console listens", func() bool { return line.MatchString(p.Output()) })
	return line.FindStringSubmatch(p.Output())[1]
}

func consolePage(t testing.TB, url string) string {
	answer, err := http.Get(url)
	require.NoError(t, err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, answer.StatusCode, "%s", page)
	return string(page)
}

// exactFigure returns a figure at the top of a page. It must not be a bound.
func exactFigure(t *testing.T, url, name string) int {
	page := consolePage(t, url)
	for strings.Contains(page, "data-pending") {
		page = consolePage(t, url)
	}
	figure := regexp.MustCompile(`<dt>` + name + `</dt><dd>(.*)</dd>`).FindStringSubmatch(page)
	n, err := strconv.Atoi(strings.ReplaceAll(figure[1], ",", ""))
	require.NoError(t, err)
	return n
}

func TestTheConsoleCountsWhatKafkasConsumerReads(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--console", "127.0.0.1:0", "--sync", "never")
	logtool := func(args ...string) {
		out, err := exec.Command(interop.LogtoolPath(t), args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	logtool("topics", "create", "kafka://"+s.Addr+"/ledger", "--partitions", "2", "--set", "cleanup.policy=compact", "--set", "segment.bytes=20000",
		"--set", "min.cleanable.dirty.ratio=1") // only the command below compacts
	console := consoleOf(t, s.Process)
	teller := connect(t, s.Addr, kgo.TransactionalID("teller"), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	write := func(round int) {
		require.NoError(t, teller.BeginTransaction())
		var records []*kgo.Record
		for n := range 150 {
			records = append(records, &kgo.Record{Topic: "ledger", Key: fmt.Append(nil, (round*97+n)%1000), Value: fmt.Appendf(nil, "payment %d.%d", round, n)})
		}
		require.NoError(t, teller.ProduceSync(t.Context(), records...).FirstErr())
	}
	for round := range 36 {
		write(round)
		require.NoError(t, teller.EndTransaction(t.Context(), round%3 != 1))
		if round == 29 {
			interop.Await(t, "the markers are written", func() bool { return exactFigure(t, console+"/topics/ledger", "Records") == 20*150 })
			logtool("compact", s.LogDir+"/ledger-0", "--force", "ledger")
		}
	}
	write(36) // it stays open
	_, err := kadm.NewClient(teller).DeleteRecords(t.Context(), kadm.Offsets{"ledger": {1: {Topic: "ledger", Partition: 1, At: 100}}})
	require.NoError(t, err)

	tools := interop.StartTools(t)
	consume := func(flags ...string) int {
		args := append([]string{"--bootstrap-server", s.Addr, "--topic", "ledger", "--isolation-level", "read_committed", "--from-beginning"}, flags...)
		return strings.Count(tools.Try("", "consumer.ConsoleConsumer", args...).Stdout, "payment ")
	}
	first := consume("--group", "audit", "--max-messages", "333")
	require.Equal(t, 333, first)
	consoles := []string{console}
	for _, path := range []string{s.LogDir, "kafka://" + s.Addr} {
		consoles = append(consoles, consoleOf(t, interop.StartProcess(t, exec.Command(interop.LogtoolPath(t), "console", path, "--listen", "127.0.0.1:0"))))
	}
	lag := exactFigure(t, console+"/groups/audit", "Lag")
	require.Less(t, first+lag, 24*150-100, "compaction has removed records")
	for _, url := range consoles {
		require.Equal(t, first+lag, exactFigure(t, url+"/topics/ledger", "Records"))
		require.Equal(t, lag, exactFigure(t, url+"/groups/audit", "Lag"))
	}
	// The consumer first reads as many as the console has counted. Then no record may be left for it.
	require.Equal(t, lag, consume("--group", "audit", "--max-messages", strconv.Itoa(lag), "--timeout-ms", "60000"))
	for _, url := range consoles {
		require.Zero(t, exactFigure(t, url+"/groups/audit", "Lag"))
	}
	require.Zero(t, consume("--group", "audit", "--timeout-ms", "3000"))
	s.Stop()
}
