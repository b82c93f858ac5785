package cli

import (
	"encoding/base64"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATimeThatCannotBeMeantChangesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "t-0")
	appends(t, "a\nb\n", dir, "--create")
	changing := []string{
		"trim DIR --yes --before @", "trim DIR --yes --older-than @", "offsets reset DIR --group g --topic t --yes --to-datetime @",
		"offsets set DIR g t 0 --offset @", "restore file://DIR DIR.new --at @", "copy DIR DIR.new --from @", "cat DIR --group g --from @",
	}
	refuses := func(command, text, says string) {
		args := strings.Fields(command)
		for i := range args {
			args[i] = strings.Replace(args[i], "DIR", filepath.ToSlash(dir), 1)
		}
		args[len(args)-1] += text
		got := run(t, args...)
		require.Equal(t, 2, got.status, "%s: %s", args, got.stderr)
		require.Contains(t, got.stderr, says, args)
	}
	for _, command := range changing {
		refuses(command, "2206-02-14", "is in the future")
	}
	for _, command := range append(changing, "cat DIR --to @", "ls DIR --from @", "dump DIR --from @", "lookup DIR @") {
		refuses(command, "1771063200000000", "this is 58092-")
		refuses(command, "Sun 2026-02-14 07:00:00 -03", "is a Saturday")
	}
	refuses("offsets reset DIR --group g --topic t --yes --by-duration=", "PT-1H", "is in the future")
	require.Equal(t, "a\nb\n", succeeds(t, "cat", dir, "--to", "@2206-02-14"))
}

func TestTheConsoleRefusesATimeThatCannotBeMeant(t *testing.T) {
	b := startConsole(t, "serve", t.TempDir(), "--topic", "t")
	succeeds(t, "offsets", "set", b.broker(), "g", "t", "0", "--offset", "0")
	for path, says := range map[string]string{
		"/groups/g?reset=time&to=tomorrow+12:00":   "is in the future",
		"/groups/g?reset=time&to=1771063200000000": "this is 58092-",
		"/topics/t?go=@1771063200000000":           "this is 58092-",
		"/topics/t?export=on&until=@2026":          "this is 1970-",
		"/storage/t/0?find=@1771063200000000":      "this is 58092-",
	} {
		require.Contains(t, b.page(http.StatusBadRequest, path, nil), says)
	}
}

func TestTextOfCatGivesTheSameValueOrAnError(t *testing.T) {
	stored := func(b string) string { return `"value_base64":"` + base64.StdEncoding.EncodeToString([]byte(b)) + `"` }
	for value, copies := range map[string]bool{
		stored("plain"): true, stored(""): true, stored("ff00"): true, stored(`{"a":"b\nc"}`): true, stored("[info] é"): true,
		stored(`{"type":"record","name":"R"}`): true,
		stored("\xff\x00"):                     false, stored("a\nb"): false, stored("a\tb"): false, stored("a\r"): false, `"value":null`: false,
	} {
		dir := filepath.Join(t.TempDir(), "t-0")
		appends(t, `{"key":"k",`+value+"}", dir, "--create", "--input", "json")
		for format, flags := range map[string][]string{`%a%v\n`: nil, `%k\t%v\n`: {"--key-delim", `\t`}} {
			copied := filepath.Join(t.TempDir(), "copy-0")
			got := appendStdin(t, succeeds(t, "cat", dir, "--format", format), append(flags, copied, "--create")...)
			if copies {
				require.Zero(t, got.status, got.stderr)
				require.Equal(t, recordsOf(t, dir)[0].Value, recordsOf(t, copied)[0].Value)
			} else {
				require.Equal(t, 2, got.status, value)
				require.Empty(t, recordsOf(t, copied))
			}
		}
	}
}

func TestAppendRefusesWhatCatPrintsOfOtherRecords(t *testing.T) {
	var txn string
	for _, dir := range kafkaPartitions(t) {
		if filepath.Base(dir) == "txn-0" {
			txn = dir
		}
	}
	data := t.TempDir()
	appends(t, "a\n", filepath.Join(data, "a-0"), "--create")
	appends(t, "b\n", filepath.Join(data, "b-0"), "--create")
	for _, c := range []struct {
		cat         []string
		input, says string
	}{
		{[]string{txn, "-o", "json", "--uncommitted"}, "json", "aborted or open transaction"},
		{[]string{txn, "-o", "json", "--committed", "--control"}, "json", "control record"},
		{[]string{txn, "-o", "json", "--committed", "--control", "--reverse"}, "json", "control record"},
		{[]string{txn, "--uncommitted"}, "lines", "[aborted]"},
		{[]string{txn, "--committed", "--control"}, "lines", "[escaped]"},
		{[]string{txn, "-o", "json"}, "lines", "--input json"},
		{[]string{filepath.Join(data, "a-0"), filepath.Join(data, "b-0")}, "lines", "how cat shows"},
		{[]string{filepath.Join(data, "a-0"), filepath.Join(data, "b-0"), "-o", "json"}, "lines", "how cat shows"},
	} {
		text := succeeds(t, append([]string{"cat"}, c.cat...)...)
		got := appendStdin(t, text, filepath.Join(t.TempDir(), "copy-0"), "--create", "--input", c.input)
		require.Equal(t, 2, got.status, c.cat)
		require.Contains(t, got.stderr, c.says)

		kept := filepath.Join(t.TempDir(), "kept-0")
		appends(t, text, kept, "--create", "--input", "verbatim")
		require.Equal(t, text, strings.Join(valuesOf(t, kept), "\n")+"\n")
	}
}
