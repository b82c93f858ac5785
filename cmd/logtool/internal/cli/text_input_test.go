package cli

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func valuesOf(t *testing.T, dir string) (values []string) {
	for _, r := range recordsOf(t, dir) {
		values = append(values, string(r.Value))
	}
	return values
}

func TestAppendSkipsBlankLinesOfJSON(t *testing.T) {
	const a, b = `{"value":"a"}`, `{"value":"b"}`
	for _, text := range []string{a + "\n\n" + b, "\n" + a + "\n" + b + "\n\n\n", a + "\r\n\r\n \t\r\n" + b + "\r\n", "\ufeff\r\n" + a + "\n\ufeff" + b + "\n ",
		inUTF16("\ufeff"+a+"\r\n"+b+"\r\n", binary.LittleEndian)} {
		dir := filepath.Join(t.TempDir(), "t-0")
		got := appendStdin(t, text, dir, "--create", "--input", "json")
		require.Zero(t, got.status, "%q: %s", text, got.stderr)
		require.Equal(t, []string{"a", "b"}, valuesOf(t, dir), "%q", text)
	}
}

func TestAppendSaysWhatIsWrongWithJSON(t *testing.T) {
	for text, says := range map[string]string{
		"\n\n{":                                     "line 3",
		"{\"value\":\"gr\xf6\xdfe\"}":               "not UTF-8",
		"\xff\xfe\n\x00{\x00}":                      "line 2: the UTF-16 is cut off",
		`[{"value":"a"}]`:                           "one object on each line",
		"{}\r{}\r":                                  "one object on each line",
		`{"value":"a","value_base64":"Yg=="}`:       "both value and value_base64",
		`{"time":"2026-01-02 03:04:05","value":""}`: "with a zone",
		`{"key":"k"}`:                               `no "value"`,
		`{"key":"k","value_base64":null}`:           `no "value"`,
		`{"key":"k","decoded":{"a":1}}`:             `no "value"`,
		`{"decoded_key":1,"value":"a"}`:             "needs --key-subject",
		`{"value":"a","Value":null}`:                "given twice",
		`{"value":"\ud83d\ude00\udcff"}`:            "surrogate",
		`{"value":"a","aborted":true}`:              "aborted or open transaction",
		`{"value":"a","control":true}`:              "control record",
		`{"value":"a","headers":[{"key":"h","value":"a","value_base64":"Yg=="}]}`: "header 0: it has both",
	} {
		dir := filepath.Join(t.TempDir(), "t-0")
		got := appendStdin(t, text, dir, "--create", "--input", "json")
		require.Equal(t, 2, got.status, "%q", text)
		require.Contains(t, got.stderr, says)
		require.Empty(t, recordsOf(t, dir))
	}
}

func TestAppendReadsTimesOfJSONAsDatabasesPrintThem(t *testing.T) {
	for _, text := range []string{"2026-01-02 03:04:05Z", "2026-01-02T04:04:05.000+0100", "2026-01-02 04:04:05+01"} {
		dir := filepath.Join(t.TempDir(), "t-0")
		require.Zero(t, appendStdin(t, `{"value":"v","time":"`+text+`"}`, dir, "--create", "--input", "json").status, text)
		require.Equal(t, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli(), recordsOf(t, dir)[0].Timestamp)
	}
}

func TestAppendKeepsEveryByteOfALineAndWarnsOfWindowsText(t *testing.T) {
	for text, says := range map[string]string{"a\r\nb\r": "carriage return", "\ufeffa\nb": "byte order mark", "\xff\xfea\x00": "byte order mark", "a\n\nb": ""} {
		dir := filepath.Join(t.TempDir(), "t-0")
		got := appendStdin(t, text, dir, "--create")
		require.Equal(t, strings.Split(text, "\n"), valuesOf(t, dir))
		require.Contains(t, got.stderr, says)
		require.Equal(t, min(1, len(says)), strings.Count(got.stderr, "\n"))
	}
}

func TestEveryCommandReadsServerPropertiesAlike(t *testing.T) {
	data := filepath.Join(t.TempDir(), "büro")
	require.Zero(t, appendStdin(t, "a", filepath.Join(data, "t-0"), "--create").status)
	path := filepath.Join(t.TempDir(), "server.properties")
	require.NoError(t, os.WriteFile(path, []byte("log.dirs="+filepath.ToSlash(data)), 0o644))
	require.Equal(t, result{stdout: "a\n"}, run(t, "cat", path, "--format", `%v\n`))
	text := "# a comment\r\nlog.dirs=" + filepath.ToSlash(data)
	for _, saved := range []string{inUTF16("\ufeff"+text, binary.LittleEndian), strings.Replace(text, "ü", "\xfc", 1)} {
		require.NoError(t, os.WriteFile(path, []byte(saved), 0o644))
		require.Equal(t, result{stdout: "a\n"}, run(t, "cat", path, "--format", `%v\n`))
	}
	require.NoError(t, os.WriteFile(path, []byte(inUTF16(text, binary.LittleEndian)), 0o644))
	require.Contains(t, run(t, "cat", path).stderr, "line 1: it has a zero byte")
}

func TestTextThatIsAppendedToPropertiesInUTF16IsRefused(t *testing.T) {
	path, broker := filepath.Join(t.TempDir(), "server.properties"), startConsole(t, "serve", t.TempDir()).broker()
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		for _, appended := range []string{"log.retention.ms=-1\n", "log.retention.ms=1\n", "a=1\r\nb=2\r\n"} {
			require.NoError(t, os.WriteFile(path, []byte(inUTF16("\ufeff# für\r\na=\\\r\n ü\r\n", order)+appended), 0o644))
			for _, args := range [][]string{{"cat", path}, {"ls", broker, "--client-config", path}} {
				got := run(t, args...)
				require.NotZero(t, got.status, args)
				require.Regexp(t, "line 4: .*UTF-16.*; save the file as UTF-8", got.stderr, args)
			}
		}
	}
}

func TestPasswordsUsersAndSchemasAreReadAsText(t *testing.T) {
	dir := t.TempDir()
	wide := func(text string) string { return inUTF16("\ufeff"+text, binary.LittleEndian) }
	users := filepath.Join(dir, "users.json")
	require.Contains(t, runWithInput(t, "s\xe9same\n", "users", "add", users, "shop").stderr, "line 1: the byte 0xe9 is not UTF-8")
	require.NoFileExists(t, users)
	got := runWithInput(t, wide("sésame\r\n"), "users", "add", users, "büro")
	require.Zero(t, got.status, got.stderr)
	require.NotContains(t, got.stderr, "white space")
	text, err := os.ReadFile(users)
	require.NoError(t, err)
	testkit.WriteFile(t, users, []byte(wide(string(text))))
	require.Contains(t, succeeds(t, "users", "list", users), "büro")
	testkit.WriteFile(t, users, []byte(strings.Replace(string(text), "ü", "\xfc", 1)))
	require.Regexp(t, `users.json: line \d+: the byte 0xfc is not UTF-8`, run(t, "users", "list", users).stderr)

	log := filepath.Join(dir, "t-0")
	require.Zero(t, appendStdin(t, "\x08\x02", log, "--create").status)
	for name, schema := range map[string]string{
		"m.avsc":  "\n" + `{"type":"record","doc":"ü","name":"M","fields":[{"name":"m","type":"int"},{"name":"n","type":"int"}]}`,
		"m.proto": "syntax = \"proto3\";\nmessage M { int32 n = 1; } // ü",
	} {
		path := filepath.Join(dir, name)
		testkit.WriteFile(t, path, []byte(wide(schema)))
		require.Contains(t, succeeds(t, "cat", log, "--schema", path), `"n":`)
		testkit.WriteFile(t, path, []byte(strings.Replace(schema, "ü", "\xfc", 1)))
		require.Contains(t, run(t, "cat", log, "--schema", path).stderr, "line 2: the byte 0xfc is not UTF-8")
	}
}

// A client chooses the names of groups and transactional ids.
func TestNamesStayTextInEveryOutput(t *testing.T) {
	names := []string{"=1+2", "a\x1b[2Jb", "bell\a\r\n", "csi\u009b2J", "\u202eright"}
	withNames := func(names []string) string {
		path := t.TempDir()
		dir, err := seglog.OpenDir(path, txn.Configure(seglog.AppDirOptions()))
		require.NoError(t, err)
		defer dir.Close()
		log, err := dir.CreatePartition("t", 0, nil)
		require.NoError(t, err)
		_, err = log.Append(make([]seglog.Record, 9), nil)
		require.NoError(t, err)
		store, err := offsetslog.Open(dir, offsetslog.Options{})
		require.NoError(t, err)
		defer store.Close()
		coordinator, err := txn.Open(dir, store, txn.Options{})
		require.NoError(t, err)
		defer coordinator.Close()
		for i, name := range names {
			commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "t"}, Offset: int64(i)}
			require.NoError(t, store.Commit(t.Context(), offsetslog.CommitRequest{Group: name, Offsets: []offsetslog.Commit{commit}}))
			_, err := coordinator.Init(t.Context(), name, 0)
			require.NoError(t, err)
		}
		return path
	}
	path := withNames(names)
	for _, line := range []string{
		"offsets export", "offsets list", "offsets list -o json", "offsets groups", "offsets dump", "offsets dump --format json", "offsets dump -o json",
		"transactions list", "transactions list -o json", "report --html -", "trim --topic t --before 9 --dry-run", "__complete offsets list",
	} {
		args := append(strings.Fields(line), path)
		if args[0] == "__complete" {
			args = append(args, "--group", "")
		}
		got := runIn(t, app.Env{StdoutTerminal: args[0] != "report", Getenv: func(string) string { return "dumb" }}, args...)
		require.Zero(t, got.status, "%s: %s", line, got.stderr)
		require.False(t, strings.ContainsFunc(got.stdout+got.stderr, func(r rune) bool {
			return r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control)
		}), "%s: %q", line, got.stdout+got.stderr)
	}

	exported, other := run(t, "offsets", "export", path).stdout, withNames(nil)
	require.Contains(t, exported, "'=1+2,t,0,0\n")
	got := runIn(t, app.Env{Stdin: strings.NewReader(exported)}, "offsets", "import", other, "-", "--yes")
	require.Zero(t, got.status, got.stderr)
	require.Equal(t, run(t, "offsets", "groups", path).stdout, run(t, "offsets", "groups", other).stdout)
}

func TestSpacesAroundAPasswordGetAWarning(t *testing.T) {
	for text, warns := range map[string]bool{"secret \n": true, "two words\r\n": false} {
		got := runIn(t, app.Env{Stdin: strings.NewReader(text)}, "users", "add", filepath.Join(t.TempDir(), "users.json"), "shop")
		require.Zero(t, got.status, got.stderr)
		require.Equal(t, warns, strings.Contains(got.stderr, "white space"), "%q", text)
	}
}

// Messages about files include their names and contents.
func TestNoCommandPassesControlCharactersOfFilesOn(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "orders-0")
	l, err := seglog.Open(dir, seglog.Options{})
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.Zero(t, appendStdin(t, "a line\n", dir).status)
	evil := "\x1b[31mred\a\r"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "partition.metadata"), []byte("version: "+evil+"\n0\n"), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "leader-epoch-checkpoint"), []byte(evil+"\n"), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(root, "recovery-point-offset-checkpoint"), []byte("0\n1\n"+evil+" 0 1\n"), 0o644))
	foreign := filepath.Join(root, "foreign")
	require.NoError(t, os.Mkdir(foreign, 0o755))
	for _, in := range []string{root, dir, foreign} {
		_ = os.WriteFile(filepath.Join(in, evil+".log"), nil, 0o644) // not a valid file name on every system
		_ = os.Mkdir(filepath.Join(in, evil+"-0"), 0o755)
	}
	for _, args := range [][]string{
		{"verify", dir}, {"verify", root}, {"ls", dir}, {"ls", root}, {"stat", dir}, {"stat", root}, {"stat", dir, "-o", "json"},
		{"verify", dir, "-o", "json"}, {"repair", dir}, {"append", foreign}, {"verify", foreign}, {"cat", dir + evil},
		{"dump", filepath.Join(dir, "partition.metadata")}, {"dump", filepath.Join(dir, "leader-epoch-checkpoint")}, {"dump", filepath.Join(dir, evil+".log")},
		{"dump", filepath.Join(root, "recovery-point-offset-checkpoint")}, {"recover", dir, filepath.Join(root, "copy")}, {evil}, {"ls", "--" + evil}, {"append", dir, "-v"},
	} {
		got := runIn(t, app.Env{Stdin: strings.NewReader("")}, args...)
		for _, text := range []string{got.stdout, got.stderr} {
			require.NotContains(t, text, "\x1b", "%q", args)
			require.NotContains(t, text, "\a", "%q", args)
			require.NotContains(t, text, "\r", "%q", args)
		}
	}
}
