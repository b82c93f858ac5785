package cli

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
)

// unpack DIR [STATE]: a broker's directory from testdata/broker, by default the undamaged one.
func scriptUnpack(ts *testscript.TestScript, _ bool, args []string) {
	args = append(arguments(ts, "unpack DIR [STATE]", args, 1, 2), brokerdir.Clean)
	ts.Check(os.RemoveAll(ts.MkAbs(args[0])))
	ts.Check(brokerdir.Unpack(args[1], ts.MkAbs(args[0])))
}

// metadata DIR TOPIC KEY VALUE: changes a topic in the broker's metadata. The key
// "replica" gives its partition a second replica, on the node VALUE.
func scriptMetadata(ts *testscript.TestScript, _ bool, args []string) {
	args = arguments(ts, "metadata DIR TOPIC KEY VALUE", args, 4, 4)
	change := brokerdir.SetTopic(args[1], args[2], args[3])
	if args[2] == "replica" {
		change = brokerdir.Replicas(args[1], 1, int32(number(ts, args[3])))
	}
	ts.Check(brokerdir.Apply(ts.MkAbs(args[0]), change))
}

// hang DIR: producer 4711 begins a transaction that no coordinator knows.
func scriptHang(ts *testscript.TestScript, _ bool, args []string) {
	log, err := seglog.Open(ts.MkAbs(arguments(ts, "hang DIR", args, 1, 1)[0]), seglog.Options{})
	ts.Check(err)
	_, err = log.Append([]seglog.Record{{Key: []byte("k"), Value: []byte("undecided"), Timestamp: 1798020000000}},
		&seglog.AppendOptions{Producer: &seglog.Producer{ID: 4711, Transactional: true}})
	ts.Check(errors.Join(err, log.Close()))
	awaitForks()
}

// withScriptClock stops the clock of a script's logtool at $NOW, if that is set.
func withScriptClock(env app.Env) app.Env {
	if now, err := time.Parse(time.RFC3339, env.Getenv("NOW")); err == nil {
		env.Now = func() time.Time { return now }
	}
	return env
}

func TestTheTasksOfTheManualAreInTheirScript(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/operate/tasks.md")
	require.NoError(t, err)
	script, err := os.ReadFile("testdata/script/tasks.txtar")
	require.NoError(t, err)
	rows := regexp.MustCompile("(?m)^\\| \\[.*`logtool .*").FindAllString(string(manual), -1)
	require.Len(t, rows, 13)
	for _, row := range rows {
		commands := regexp.MustCompile("logtool [^`]*").FindAllString(row, -1)
		require.LessOrEqual(t, len(commands), 2)
		for _, command := range commands {
			require.Contains(t, string(script), "exec "+strings.Replace(command, "20GB", "1KB", 1)+"\n")
		}
	}
}

func TestEveryCommandThatChangesSomethingIsConfirmedAlike(t *testing.T) {
	for _, name := range []string{"append", "compact", "erase", "trim", "reindex", "recover", "repair", "transactions",
		"offsets set", "offsets reset", "offsets import", "offsets delete"} {
		cmd, _, err := NewRoot(app.System()).Find(strings.Fields(name))
		require.NoError(t, err)
		require.NotNil(t, cmd.Flag("dry-run"), name)
		require.NotNil(t, cmd.Flag("yes"), name)
	}
}
