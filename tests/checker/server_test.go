package checker

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/effort"
)

var (
	faultCount = flag.Int("checker.faults", 0, "run at least this many faults and commands on the server (default: by SEGLOG_TESTS)")
	only       = flag.String("checker.only", "", "schedule only the faults and commands whose names match this `regexp`")
	program    = flag.String("checker.logtool", "", "check this `program`, not one built from this source")
	keep       = flag.String("checker.keep", "", "keep the logs and data of each run in this `directory`")
)

var buildDir string

func TestMain(m *testing.M) {
	os.Setenv("GOGC", "400") // for logtool, whose heap is small here
	status := m.Run()
	if buildDir != "" {
		os.RemoveAll(buildDir)
	}
	os.Exit(status)
}

var build = sync.OnceValues(func() (path string, err error) {
	buildDir, err = os.MkdirTemp(os.Getenv("GOTMPDIR"), "logtool")
	if err != nil {
		return "", err
	}
	path = filepath.Join(buildDir, "logtool")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, "github.com/seglog/seglog/cmd/logtool").CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return path, nil
})

func logtool(t *testing.T) string {
	if runtime.GOOS == "windows" {
		t.Skip("the schedule needs signals, and the socket through which logtool changes a served directory")
	}
	effort.Slow(t)
	if *program != "" {
		return *program
	}
	effort.DependOn(t, "../..")
	path, err := build()
	require.NoError(t, err)
	return path
}

func actionsMatching(pattern string) []action {
	matches := regexp.MustCompile(pattern)
	return slices.DeleteFunc(slices.Concat(faults, commands), func(a action) bool { return !matches.MatchString(a.name) })
}

// Each round runs every action once, in a seeded order, split between two servers.
func TestTheServerKeepsEveryRecordWithAllFeaturesOn(t *testing.T) {
	t.Parallel()
	actions := actionsMatching(*only)
	require.NotEmpty(t, actions)
	count := *faultCount
	if count == 0 {
		count = effort.Size(effort.Share(len(actions)), effort.Long(len(actions), 2000))
	}
	for seed := *firstSeed; count > 0; seed++ {
		round := slices.Clone(actions)
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		round = round[:min(count, len(round))]
		count -= len(round)
		for half, schedule := range slices.Collect(slices.Chunk(round, max(10, (len(actions)+1)/2))) {
			t.Run(fmt.Sprintf("seed=%d.%d", seed, half), func(t *testing.T) {
				t.Parallel()
				w := runSchedule(t, 2*seed+uint64(half), schedule)
				if len(w.found) > 0 {
					t.Fatal(w.report())
				}
				for _, a := range schedule {
					for _, command := range a.commands {
						require.True(t, w.ran[command], "%q does not run %q", a.name, command)
					}
				}
				t.Logf("%d faults and commands; %v", len(schedule), w.history)
			})
		}
	}
}

// changesNothing lists the commands that change no directory, store or cluster of a user.
var changesNothing = strings.Split("bench,cat,completion,console,demo,dump,health,jobs list,lookup,ls,producers,report,stat,top,verify,version,users list,"+
	"offsets dump,offsets export,offsets get,offsets groups,offsets list,topics describe,topics list,"+
	"transactions describe,transactions find-hanging,transactions list", ",")

func TestEveryCommandThatChangesDataIsInTheSchedule(t *testing.T) {
	var scheduled []string
	for _, a := range actionsMatching("") {
		scheduled = append(scheduled, a.commands...)
	}
	found := commandsBelow(t)
	routes, err := os.ReadFile("../../cmd/logtool/internal/commands/console/console.go")
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(`"POST [^"]*/([^/"]+)"`).FindAllSubmatch(routes, -1) {
		found = append(found, "console "+string(m[1]))
	}
	require.ElementsMatch(t, slices.Concat(scheduled, changesNothing), found, "a new command needs an action in commands_test.go")
	for _, command := range changesNothing {
		help, err := exec.Command(logtool(t), append(strings.Fields(command), "--help")...).Output()
		require.NoError(t, err)
		require.NotRegexp(t, `(?m)^ +--(yes|dry-run) `, string(help), "%s seems to change data", command)
	}
}

// commandsBelow returns the commands without subcommands, as shell completion lists them.
func commandsBelow(t *testing.T, words ...string) (all []string) {
	out, err := exec.Command(logtool(t), slices.Concat([]string{"__complete"}, words, []string{""})...).Output()
	require.NoError(t, err)
	for line := range strings.Lines(string(out)) {
		if name, _, described := strings.Cut(line, "\t"); described && name != "help" && name[0] != '-' && !slices.Contains(words, "completion") {
			all = append(all, commandsBelow(t, append(slices.Clone(words), name)...)...)
		}
	}
	if all == nil {
		return []string{strings.Join(words, " ")}
	}
	return all
}

// Each fault makes the store or the network violate its contract, which clients see as a bug in the
// server.
func TestTheCheckerNoticesPlantedFaults(t *testing.T) {
	t.Parallel()
	for i, planted := range []struct {
		want string
		action
	}{
		{failedRead, action{name: "an abort commits", run: func(w *world) {
			var flipped atomic.Bool
			hook := func(key kmsg.Key, frame []byte) {
				if committed := &frame[len(frame)-2]; key == kmsg.EndTxn && *committed == 0 && bytes.Contains(frame, []byte(teller)) {
					*committed = 1
					flipped.Store(true)
				}
			}
			w.server.proxy.onRequest.Store(&hook)
			w.await("a transaction is aborted", flipped.Load)
			w.progress(teller, copier)
		}}},
		{lost, action{name: "an acknowledgement before the upload", run: func(w *world) {
			w.useSync("remote")
			w.store.set(storeForgets)
			w.progress(producer)
			w.loseDisk()
		}}},
	} {
		if !effort.Tries(i) {
			continue
		}
		t.Run(planted.name, func(t *testing.T) {
			t.Parallel()
			w := runSchedule(t, 1, []action{planted.action})
			require.Contains(t, w.found, planted.want, w.report())
		})
	}
}
