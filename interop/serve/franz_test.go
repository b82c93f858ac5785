package serve_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
)

// hangsInGC can hang when Go collects garbage: a finalizer closes its decoder during a call.
const hangsInGC = "TestDecompressPools"

const notHere = "-test.skip=^TestTxnEtl$|^" + hangsInGC + "$"

// TestFranzSuite runs franz-go's own tests, except those of transactions, which
// ../exactlyonce runs. franz-passes.txt lists the tests that must
// pass rather than skip. Only add to it.
func TestFranzSuite(t *testing.T) {
	s := interop.StartServer(t, "", quickHeartbeats, quickShareHeartbeats)
	suite := interop.StartFranzSuite(t, s.Addr, interop.Size(20_000, 500_000), notHere)
	requirePasses(t, suite, mustPass(t)...)
	t.Setenv("GOGC", "off")
	requirePasses(t, interop.StartFranzSuite(t, s.Addr, 1, "-test.run=^"+hangsInGC+"$"), hangsInGC)
	s.Stop()
}

// TestFranzSuiteAcrossAKill kills the server in the middle of the suite. The suite fails on
// any error of a join, although its client recovers. So it is paused during the restart, and
// the kill falls between rebalances: see TestAKillForgetsAnUnfinishedGeneration. TestKills
// has clients that keep running.
func TestFranzSuiteAcrossAKill(t *testing.T) {
	level.Require(t, level.Long)
	const records = 500_000
	s := interop.StartServer(t, "", quickHeartbeats, quickShareHeartbeats)
	c := at(t, s.Addr)
	suite := interop.StartFranzSuite(t, s.Addr, records, notHere)
	suite.Await("the groups are at work", func() bool { return c.size() > 3*records })
	signal := func(name string) { mustRun(t, exec.Command("sh", "-c", fmt.Sprint("kill -", name, " ", suite.Pid()))) }
	suite.Await("a moment between rebalances", func() bool {
		signal("STOP")
		defer signal("CONT")
		rebalancing, err := c.admin.ListGroups(limited(t), "PreparingRebalance", "CompletingRebalance")
		require.NoError(t, err)
		if len(rebalancing) > 0 {
			return false
		}
		s.Kill()
		s.Start()
		t.Logf("killed at %d records, after %d tests", c.size(), strings.Count(suite.Output(), "--- PASS"))
		return true
	})
	requirePasses(t, suite, mustPass(t)...)
	s.Stop()
}

// mustPass lists the tests that a run with notHere must pass.
func mustPass(t *testing.T) []string {
	names := strings.Fields(readFile(t, "franz-passes.txt"))
	return slices.DeleteFunc(names, func(name string) bool { return name == hangsInGC })
}

func requirePasses(t *testing.T, suite *interop.Process, names ...string) {
	status, output := suite.Wait(), suite.Output()
	require.Zero(t, status, strings.Join(regexp.MustCompile(`.*(--- FAIL|_test.go:\d+: ).*`).FindAllString(output, 60), "\n"))
	assert.False(t, strings.Contains(output, "skipping validation"), "a commit of KIP-848 was refused, so a test checked nothing")
	for _, name := range names {
		assert.True(t, strings.Contains(output, "--- PASS: "+name+" ("), "%s did not pass", name)
	}
}
