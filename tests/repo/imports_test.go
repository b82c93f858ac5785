package repo_test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// floors lists, for each package of ours, the packages of ours it may import.
// What is not listed here may not exist: a new package says where it stands.
var floors = map[string][]string{
	"offsetslog/internal/consumergroup": {"internal/wire"},
	"offsetslog/internal/rewinds":       {"", "internal/brokermeta", "internal/deletions"},

	"internal/manifest":      {"segment", "internal/crc32c", "internal/vfs"},
	"internal/partitionlist": {"internal/crc32c", "internal/vfs"},
	"internal/refetch": {"internal/producerstate", "internal/keyindex", "internal/manifest", "record", "segment", "internal/backup", "internal/checkpoint", "internal/layout", "internal/logfiles", "internal/partitionlist",
		"internal/tier", "internal/vfs"},

	"internal/vfs":           {},
	"internal/layout":        {},
	"internal/wire":          {},
	"internal/version":       {},
	"internal/x500":          {},
	"internal/deletions":     {"internal/layout", "internal/vfs"},
	"internal/serverfile":    {"internal/layout", "internal/vfs"},
	"internal/prefetch":      {},
	"internal/crc32c":        {},
	"record":                 {"internal/crc32c"},
	"internal/mapped":        {"internal/vfs"},
	"index":                  {"internal/mapped", "internal/vfs"},
	"timeindex":              {"internal/mapped", "internal/vfs"},
	"internal/checkpoint":    {"internal/vfs", "internal/layout"},
	"internal/leaderepoch":   {"internal/vfs", "internal/layout", "internal/checkpoint"},
	"internal/txnindex":      {"internal/vfs", "internal/layout"},
	"internal/producerstate": {"record", "internal/vfs", "internal/layout"},
	"internal/keyindex":      {"internal/waiting", "record", "segment", "internal/vfs"},
	"remote":                 {"internal/waiting", "internal/vfs", "internal/layout"},
	"remote/s3":              {"internal/pages", "internal/vfs", "internal/waiting", "remote"},
	"internal/pages":         {},
	"internal/tier": {"internal/waiting", "record", "remote", "segment", "internal/crc32c", "internal/layout", "internal/leaderepoch", "internal/segmentset", "internal/trace",
		"internal/producerstate", "internal/txnindex", "internal/vfs"},
	"internal/backup":     {"internal/manifest", "internal/deletions", "internal/leaderepoch", "internal/serverfile", "internal/pages", "record", "segment", "internal/partitionlist", "internal/condition", "internal/tier", "internal/waiting", "fault", "remote", "internal/crc32c", "internal/vfs", "internal/layout", "internal/checkpoint"},
	"internal/journal":    {"internal/checkpoint", "internal/crc32c", "internal/layout", "internal/vfs", "internal/waiting"},
	"internal/waiting":    {},
	"internal/condition":  {"internal/properties"},
	"internal/trace":      {"internal/mapped", "index", "timeindex", "record"},
	"segment":             {"internal/trace", "fault", "record", "index", "timeindex", "internal/crc32c", "internal/mapped", "internal/prefetch", "internal/vfs", "internal/layout", "internal/txnindex"},
	"internal/brokermeta": {"record", "segment", "internal/checkpoint", "internal/layout", "internal/vfs"},
	"fault":               {},
	"internal/indexfile":  {"internal/vfs"},
	"internal/handles":    {"segment", "internal/vfs"},
	"internal/segmentset": {"segment"},
	"internal/logfiles":   {"internal/brokermeta", "internal/leaderepoch", "internal/manifest", "internal/resume", "internal/segmentset", "internal/journal", "fault", "record", "segment", "internal/checkpoint", "internal/layout", "internal/producerstate", "internal/vfs"},
	"internal/replay":     {"record", "segment", "internal/producerstate", "internal/segmentset"},
	"internal/lookup":     {"internal/trace", "record", "segment", "internal/segmentset"},
	"internal/retention":  {"segment", "internal/segmentset", "internal/waiting"},
	"internal/resume":     {"segment", "internal/crc32c", "internal/layout", "internal/producerstate", "internal/vfs"},
	"internal/recovery":   {"record", "segment", "internal/leaderepoch", "internal/logfiles", "internal/producerstate", "internal/replay", "internal/resume", "internal/vfs"},
	"verify": {"internal/backup", "internal/manifest", "internal/tier", "internal/waiting", "internal/resume", "internal/journal", "internal/brokermeta", "fault", "internal/keyindex", "record", "segment", "internal/checkpoint", "internal/indexfile", "internal/layout", "internal/leaderepoch",
		"internal/logfiles", "internal/producerstate", "internal/txnindex", "internal/vfs"},
	"repair": {"internal/manifest", "internal/backup", "internal/refetch", "remote", "internal/tier", "internal/waiting", "verify", "fault", "record", "segment", "index", "timeindex", "internal/checkpoint", "internal/indexfile", "internal/layout",
		"internal/leaderepoch", "internal/logfiles", "internal/producerstate", "internal/txnindex", "internal/vfs"},
	"compaction":           {"internal/waiting", "record", "segment", "internal/txnindex", "internal/layout", "internal/vfs"},
	"internal/topicfile":   {"internal/serverfile", "internal/crc32c", "internal/layout", "internal/brokermeta", "internal/vfs"},
	"internal/properties":  {"fault", "record"},
	"internal/topicconfig": {"fault", "internal/brokermeta", "internal/checkpoint", "internal/layout", "internal/properties", "internal/topicfile", "internal/vfs"},
	"internal/scrub":       {"internal/layout", "internal/vfs", "internal/waiting", "verify"},
	"internal/standby":     {"remote", "repair", "internal/backup", "internal/crc32c", "internal/producerstate", "internal/checkpoint", "internal/layout", "internal/resume", "internal/tier", "internal/vfs", "internal/waiting"},
	"internal/upkeep":      {"internal/layout", "internal/vfs"},
	"": {"internal/standby", "internal/manifest", "internal/partitionlist", "internal/refetch", "internal/condition", "internal/scrub", "internal/tier", "internal/trace", "remote", "internal/recovery", "internal/resume", "internal/journal", "internal/properties", "internal/upkeep", "verify", "repair", "fault", "internal/logfiles", "internal/segmentset",
		"internal/handles", "internal/topicconfig", "internal/topicfile", "internal/keyindex", "internal/backup", "internal/retention", "internal/lookup", "internal/replay", "internal/waiting",
		"internal/deletions", "segment", "record", "index", "timeindex", "internal/vfs", "internal/layout", "internal/checkpoint",
		"internal/txnindex", "internal/producerstate", "internal/leaderepoch", "internal/brokermeta", "compaction", "internal/rewrite", "internal/linger"},
	"offsetslog": {"offsetslog/internal/rewinds", "internal/deletions", "internal/topicfile", "internal/waiting", "", "record", "internal/wire", "offsetslog/internal/consumergroup"},
	"txn":        {"internal/deletions", "internal/waiting", "", "internal/brokermeta", "internal/checkpoint", "internal/layout", "offsetslog", "record", "internal/vfs", "internal/wire"},
	"share":      {"internal/condition", "internal/waiting", "", "internal/brokermeta", "internal/checkpoint", "offsetslog", "record", "internal/wire"},
	"consumer":   {"internal/waiting", "", "offsetslog", "record", "txn", "internal/layout"},
	"embedded":   {"", "consumer", "offsetslog", "txn"},
	"logtest":    {"", "internal/vfs", "internal/vfs/crashfs", "internal/vfs/faultfs"},

	"internal/linger":  {"internal/waiting", "record", "internal/vfs"},
	"internal/rewrite": {"internal/manifest", "internal/waiting", "compaction", "fault", "record", "segment", "internal/checkpoint", "internal/layout", "internal/logfiles", "internal/segmentset"},

	"server/access":           {"internal/vfs"},
	"server/internal/auth":    {"server/access", "internal/x500"},
	"server/internal/admin":   {"server/access", "server/internal/auth"},
	"internal/certs":          {"internal/condition", "internal/vfs"},
	"internal/dynamic":        {"internal/layout", "internal/vfs"},
	"server/internal/limit":   {},
	"server/internal/shape":   {},
	"server/internal/catalog": {"internal/serverfile", "", "internal/properties", "internal/checkpoint", "internal/layout", "internal/vfs"},
	"server": {"internal/serverfile", "internal/topicfile", "internal/condition", "share", "internal/brokermeta", "internal/wire", "internal/handles", "internal/waiting", "", "offsetslog", "record", "txn", "internal/layout", "internal/properties", "server/internal/catalog", "server/internal/shape",
		"internal/vfs", "server/access", "server/internal/admin", "server/internal/auth", "internal/certs", "internal/dynamic", "server/internal/limit"},

	"internal/kafka":     {"internal/waiting", "", "share", "internal/wire", "offsetslog", "record", "txn", "internal/vfs"},
	"internal/dirtopics": {"", "offsetslog", "internal/checkpoint"},
	"internal/mirror":    {"", "share", "internal/dirtopics", "internal/dynamic", "internal/properties", "internal/vfs", "compaction", "offsetslog", "record", "txn", "internal/brokermeta", "internal/checkpoint", "internal/kafka", "internal/layout", "internal/waiting"},
	"forward":            {"internal/condition", "", "share", "internal/brokermeta", "offsetslog", "internal/kafka", "internal/mirror", "internal/waiting"},

	"internal/testbroker": {"offsetslog", "server", "internal/layout", "internal/vfs"},
	"server/servertest":   {"", "offsetslog", "server", "server/access", "internal/testbroker"},
}

const module = "github.com/seglog/seglog"

// testing libraries, and those that only a test or a command may have
var notInTheLibrary = []string{"testing", "github.com/stretchr/testify", "pgregory.net/rapid", "github.com/spf13/cobra", "log", "flag"}

// doors are what only internal/vfs may use, besides functions of package os.
var doors = []string{"syscall", "golang.org/x/sys/unix", "golang.org/x/sys/windows", "github.com/edsrzf/mmap-go"}

func TestImportsPointDown(t *testing.T) {
	t.Chdir(top)
	requireThatOnlyTheS3PackageLinksTheAWSSDK(t)
	out, err := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports", "./...").Output()
	require.NoError(t, err)
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p struct {
			ImportPath, Dir  string
			GoFiles, Imports []string
		}
		err := dec.Decode(&p)
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		name := strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
		// imports_logtool_test.go has the rules for cmd/, which may use package os and cobra.
		if strings.HasPrefix(name, "cmd/") || strings.HasPrefix(name, "internal/vfs/") || strings.HasPrefix(name, "examples") || strings.HasPrefix(name, "bench") ||
			strings.HasPrefix(name, "internal/testkit") || name == "packages/pack" || name == "internal/tuning" || len(p.GoFiles) == 0 {
			continue
		}
		allowed, known := floors[name]
		require.True(t, known, "package %q has no floor: say in floors what it may import", name)
		for _, i := range p.Imports {
			if ours, ok := strings.CutPrefix(i, module+"/"); ok {
				require.Contains(t, allowed, ours, "%q imports %q", name, ours)
			}
			if i == module {
				require.Contains(t, allowed, "", "%q imports the root", name)
			}
			if name != "server/servertest" || i != "testing" {
				require.NotContains(t, notInTheLibrary, i, "%q imports %q", name, i)
			}
			if name != "internal/vfs" {
				require.NotContains(t, doors, i, "%q imports %q", name, i)
			}
		}
		if name != "internal/vfs" {
			for _, f := range p.GoFiles {
				requireNoSystemCalls(t, filepath.Join(p.Dir, f))
				if name != "internal/waiting" {
					requireNoBareCause(t, filepath.Join(p.Dir, f))
				}
			}
		}
	}
}

// requireNoSystemCalls lets a file use the constants and errors of package os,
// and nothing else of it.
func requireNoSystemCalls(t *testing.T, path string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	require.NoError(t, err)
	ast.Inspect(file, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if pkg, ok := sel.X.(*ast.Ident); ok && pkg.Name == "os" && pkg.Obj == nil {
			constant := strings.HasPrefix(sel.Sel.Name, "O_") || strings.HasPrefix(sel.Sel.Name, "Err")
			require.True(t, constant, "%s uses os.%s", path, sel.Sel.Name)
		}
		return true
	})
}

// requireNoBareCause finds a cause of a context that is returned without its ctx.Err().
func requireNoBareCause(t *testing.T, path string) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if code, _, _ := strings.Cut(line, "//"); strings.Contains(code, "context.Cause(") {
			require.Contains(t, code, "errors.Is(", "%s: use waiting.Err", path)
		}
	}
}

func requireThatOnlyTheS3PackageLinksTheAWSSDK(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", "{{.ImportPath}} {{.Deps}}", "./...").Output()
	require.NoError(t, err)
	var linking []string
	for line := range strings.Lines(string(out)) {
		path, deps, _ := strings.Cut(line, " ")
		name := strings.TrimPrefix(strings.TrimPrefix(path, module), "/")
		if _, library := floors[name]; library && strings.Contains(deps, "github.com/aws/") {
			linking = append(linking, name)
		}
	}
	require.Equal(t, []string{"remote/s3"}, linking)
}
