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

// allowedImports lists, for each of our packages, which of our other packages it may import. Every new package
// needs an entry.
var allowedImports = map[string][]string{
	"offsetslog/internal/consumergroup": {"internal/base/wire"},
	"offsetslog/internal/rewinds":       {"internal/files/layout", "", "internal/files/brokermeta", "internal/engine/rewound"},

	"internal/files/manifest":      {"internal/base/cuts", "segment", "internal/base/crc32c", "internal/vfs"},
	"internal/files/partitionlist": {"internal/base/crc32c", "internal/vfs"},
	"internal/store/refetch": {"internal/base/fault", "internal/files/serverfile", "internal/files/leaderepoch", "internal/base/crc32c", "internal/files/brokermeta", "internal/files/partitionlist", "internal/files/topicfile",
		"internal/files/producerstate", "internal/engine/keyindex", "internal/files/manifest", "record", "segment", "internal/store/backup", "internal/files/checkpoint", "internal/files/layout", "internal/engine/logfiles", "internal/files/partitionlist",
		"internal/store/tier", "internal/vfs"},

	"internal/vfs":                 {},
	"internal/files/layout":        {},
	"internal/base/spelling":       {},
	"internal/files/textfile":      {"internal/vfs"},
	"internal/files/jsonfile":      {"internal/base/crc32c", "internal/vfs"},
	"internal/base/fields":         {},
	"internal/engine/rewound":      {"internal/files/tailcheck", "internal/base/cuts", "record", "segment", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "internal/files/leaderepoch", "internal/files/partitionlist", "internal/vfs"},
	"internal/base/wallclock":      {},
	"internal/base/cuts":           {},
	"internal/base/fastpath":       {},
	"internal/base/bound":          {},
	"internal/base/wire":           {},
	"internal/base/version":        {},
	"internal/broker/x500":         {},
	"internal/files/deletions":     {"internal/files/layout", "internal/vfs"},
	"internal/files/serverfile":    {"internal/files/checkpoint", "internal/files/jsonfile", "internal/files/layout", "internal/vfs"},
	"internal/base/workers":        {},
	"internal/files/ahead":         {"internal/base/fastpath", "internal/base/workers", "internal/vfs", "record"},
	"internal/base/prefetch":       {},
	"internal/base/crc32c":         {},
	"record":                       {"internal/base/fastpath", "internal/base/crc32c"},
	"internal/files/mapped":        {"internal/vfs"},
	"index":                        {"internal/files/mapped", "internal/vfs"},
	"timeindex":                    {"internal/files/mapped", "internal/vfs"},
	"internal/files/checkpoint":    {"internal/base/crc32c", "internal/vfs", "internal/files/layout"},
	"internal/files/leaderepoch":   {"internal/vfs", "internal/files/layout", "internal/files/checkpoint"},
	"internal/files/txnindex":      {"internal/vfs", "internal/files/layout"},
	"internal/files/producerstate": {"internal/base/crc32c", "internal/base/wallclock", "record", "internal/vfs", "internal/files/layout"},
	"internal/engine/keyindex":     {"internal/base/crc32c", "internal/base/waiting", "internal/files/mapped", "record", "segment", "internal/vfs"},
	"remote":                       {"internal/base/waiting", "internal/vfs", "internal/files/layout"},
	"remote/s3":                    {"internal/store/pages", "internal/vfs", "internal/base/waiting", "remote"},
	"internal/store/pages":         {},
	"internal/store/tier": {"internal/base/waiting", "record", "remote", "segment", "internal/base/crc32c", "internal/files/layout", "internal/files/leaderepoch", "internal/engine/segmentset", "internal/files/trace",
		"internal/files/producerstate", "internal/files/txnindex", "internal/vfs"},
	"internal/store/backup":      {"internal/base/wallclock", "internal/files/partitionlist", "internal/files/dynamic", "internal/files/topicfile", "internal/files/manifest", "internal/engine/rewound", "internal/files/leaderepoch", "internal/files/serverfile", "internal/store/pages", "record", "segment", "internal/files/partitionlist", "internal/engine/condition", "internal/store/tier", "internal/base/waiting", "internal/base/fault", "remote", "internal/base/crc32c", "internal/vfs", "internal/files/layout", "internal/files/checkpoint", "internal/files/brokermeta"},
	"internal/engine/journal":    {"internal/files/manifest", "internal/files/partitionlist", "internal/files/checkpoint", "internal/base/crc32c", "internal/files/layout", "internal/vfs", "internal/base/waiting"},
	"internal/base/waiting":      {},
	"internal/engine/condition":  {"internal/base/fault", "internal/engine/properties"},
	"internal/files/trace":       {"internal/files/mapped", "index", "timeindex", "record"},
	"internal/files/plaindir":    {"internal/files/checkpoint", "internal/files/layout", "internal/vfs"},
	"internal/files/tailcheck":   {"internal/base/crc32c", "internal/vfs"},
	"segment":                    {"internal/files/ahead", "internal/files/tailcheck", "internal/base/fastpath", "internal/files/plaindir", "internal/files/trace", "internal/base/fault", "record", "index", "timeindex", "internal/base/crc32c", "internal/files/mapped", "internal/base/prefetch", "internal/vfs", "internal/files/layout", "internal/files/txnindex"},
	"internal/files/brokermeta":  {"internal/base/wire", "record", "segment", "internal/files/checkpoint", "internal/files/layout", "internal/vfs"},
	"internal/base/fault":        {},
	"internal/files/indexfile":   {"internal/vfs"},
	"internal/engine/handles":    {"segment", "internal/vfs"},
	"internal/engine/durability": {"segment"},
	"internal/engine/segmentset": {"segment"},
	"internal/engine/removal": {"internal/base/fault", "internal/engine/journal", "internal/engine/lookup", "internal/engine/revisions", "internal/engine/rewound", "internal/files/brokermeta",
		"internal/files/checkpoint", "internal/files/layout", "internal/files/manifest", "internal/files/resume", "internal/store/tier", "internal/vfs", "record", "segment"},
	"internal/engine/logfiles": {"internal/engine/removal", "internal/files/tailcheck", "internal/files/mapped", "internal/files/plaindir", "internal/files/partitionlist", "internal/engine/rewound", "internal/files/brokermeta", "internal/files/leaderepoch", "internal/files/manifest", "internal/files/resume", "internal/engine/segmentset", "internal/engine/journal", "internal/base/fault", "record", "segment", "internal/files/checkpoint", "internal/files/layout", "internal/files/producerstate", "internal/vfs"},
	"internal/engine/replay":   {"record", "segment", "internal/files/layout", "internal/files/producerstate", "internal/engine/segmentset"},
	"internal/engine/lookup":   {"record", "segment"},
	"internal/engine/reading": {"internal/files/ahead", "internal/base/fastpath", "internal/base/bound", "internal/base/cuts", "compaction", "internal/base/fault", "record", "segment", "internal/base/waiting", "internal/engine/keyindex", "internal/engine/lookup", "internal/engine/replay",
		"internal/engine/segmentset", "internal/files/manifest", "internal/files/trace", "internal/store/tier", "internal/vfs"},
	"internal/engine/retention": {"segment", "internal/engine/segmentset", "internal/base/waiting"},
	"internal/files/resume":     {"segment", "internal/base/crc32c", "internal/files/layout", "internal/files/producerstate", "internal/vfs"},
	"internal/engine/recovery":  {"internal/files/tailcheck", "internal/engine/rewound", "record", "segment", "internal/engine/logfiles", "internal/files/producerstate", "internal/engine/replay", "internal/files/resume", "internal/vfs", "internal/files/layout", "internal/store/tier"},
	"internal/verify": {"internal/files/ahead", "internal/engine/removal", "internal/files/tailcheck", "internal/files/plaindir", "internal/engine/rewound", "internal/store/backup", "internal/files/manifest", "internal/store/tier", "internal/base/waiting", "internal/files/resume", "internal/engine/journal", "internal/files/brokermeta", "internal/base/fault", "internal/engine/keyindex", "record", "segment", "internal/files/checkpoint", "internal/files/indexfile", "internal/files/layout", "internal/files/leaderepoch",
		"internal/engine/logfiles", "internal/files/producerstate", "internal/files/txnindex", "internal/vfs"},
	"internal/repair": {"internal/files/ahead", "internal/engine/removal", "internal/base/crc32c", "internal/files/tailcheck", "internal/files/partitionlist", "internal/base/bound", "internal/engine/rewound", "internal/files/manifest", "internal/store/backup", "internal/store/refetch", "remote", "internal/store/tier", "internal/base/waiting", "internal/verify", "internal/base/fault", "record", "segment", "index", "timeindex", "internal/files/checkpoint", "internal/files/indexfile", "internal/files/layout",
		"internal/files/leaderepoch", "internal/engine/logfiles", "internal/files/producerstate", "internal/files/txnindex", "internal/vfs"},
	"compaction":                  {"internal/base/workers", "internal/files/ahead", "internal/base/fault", "internal/engine/logfiles", "internal/base/waiting", "record", "segment", "internal/files/txnindex", "internal/files/layout", "internal/vfs"},
	"internal/files/topicfile":    {"internal/files/jsonfile", "internal/files/serverfile", "internal/base/crc32c", "internal/files/layout", "internal/files/brokermeta", "internal/vfs"},
	"internal/engine/properties":  {"internal/base/spelling", "internal/base/fault", "record"},
	"internal/engine/topicconfig": {"internal/base/fault", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "internal/engine/properties", "internal/files/topicfile", "internal/vfs", "internal/engine/condition"},
	"internal/engine/scrub":       {"internal/engine/logfiles", "internal/files/layout", "internal/vfs", "internal/base/waiting", "internal/verify"},
	"internal/store/standby":      {"internal/engine/rewound", "internal/files/brokermeta", "internal/files/manifest", "internal/engine/condition", "internal/base/fault", "internal/engine/logfiles", "internal/files/leaderepoch", "remote", "internal/repair", "internal/store/backup", "internal/base/crc32c", "internal/files/producerstate", "internal/files/checkpoint", "internal/files/layout", "internal/files/resume", "internal/store/tier", "internal/vfs", "internal/base/waiting"},
	"internal/engine/upkeep":      {"internal/engine/logfiles", "internal/files/layout", "internal/vfs"},
	"": {"internal/base/workers", "internal/engine/removal", "internal/base/crc32c", "internal/base/wallclock", "internal/dir/roster", "internal/dir/checkpoints", "internal/store/shipment", "internal/engine/revisions", "internal/base/bound", "internal/engine/rewound", "internal/store/standby", "internal/files/manifest", "internal/files/partitionlist", "internal/store/refetch", "internal/engine/condition", "internal/engine/scrub", "internal/store/tier", "internal/files/trace", "remote", "internal/engine/recovery", "internal/files/resume", "internal/engine/journal", "internal/engine/properties", "internal/engine/upkeep", "internal/verify", "internal/repair", "internal/base/fault", "internal/engine/logfiles", "internal/engine/segmentset",
		"internal/engine/handles", "internal/engine/topicconfig", "internal/files/topicfile", "internal/engine/keyindex", "internal/store/backup", "internal/engine/retention", "internal/engine/lookup", "internal/engine/reading", "internal/engine/replay", "internal/base/waiting",
		"internal/files/deletions", "segment", "record", "index", "timeindex", "internal/vfs", "internal/files/layout", "internal/files/checkpoint",
		"internal/files/txnindex", "internal/files/producerstate", "internal/files/leaderepoch", "internal/files/brokermeta", "compaction", "internal/engine/rewrite", "internal/engine/erasure", "internal/engine/epochs", "internal/engine/linger", "internal/engine/durability", "internal/store/tiering", "internal/dir/groupholds"},
	"offsetslog": {"internal/base/fault", "internal/base/wallclock", "internal/engine/revisions", "internal/files/partitionlist", "internal/engine/condition", "internal/engine/retention", "internal/files/layout", "internal/base/fields", "offsetslog/internal/rewinds", "internal/engine/rewound", "internal/files/topicfile", "internal/base/waiting", "", "record", "internal/base/wire", "offsetslog/internal/consumergroup"},
	"txn":        {"internal/base/fault", "internal/engine/condition", "internal/files/partitionlist", "internal/base/fields", "internal/engine/rewound", "internal/base/waiting", "", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "offsetslog", "record", "internal/vfs", "internal/base/wire"},
	"share":      {"internal/base/fault", "internal/engine/retention", "internal/engine/rewound", "internal/base/fields", "internal/engine/condition", "internal/base/waiting", "", "internal/files/brokermeta", "internal/files/checkpoint", "offsetslog", "record", "internal/base/wire"},
	"consumer":   {"internal/engine/revisions", "internal/engine/condition", "internal/engine/topicconfig", "internal/engine/rewound", "internal/base/fields", "internal/base/waiting", "", "offsetslog", "record", "txn", "internal/files/layout"},
	"embedded":   {"", "internal/broker/catalog", "internal/vfs", "consumer", "offsetslog", "schedule", "txn"},
	"schedule":   {"", "record", "txn", "internal/latest", "internal/base/waiting", "internal/engine/condition", "internal/engine/erasure"},
	"logtest":    {"", "internal/vfs", "internal/vfs/crashfs", "internal/vfs/faultfs"},

	"internal/engine/epochs":  {"internal/engine/condition", "internal/base/fault", "internal/engine/logfiles", "internal/engine/rewound", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "internal/files/leaderepoch"},
	"internal/engine/erasure": {"internal/base/fault", "record", "segment", "internal/files/brokermeta", "internal/files/layout", "internal/store/tier", "internal/vfs", "internal/engine/keyindex", "internal/engine/reading", "internal/files/topicfile"},
	"internal/engine/linger":  {"internal/base/waiting", "record"},
	"internal/engine/rewrite": {"internal/base/wallclock", "internal/engine/condition", "internal/files/manifest", "internal/base/waiting", "compaction", "internal/base/fault", "record", "segment", "internal/files/checkpoint", "internal/files/layout", "internal/engine/logfiles", "internal/engine/lookup", "internal/engine/segmentset", "internal/vfs"},

	"internal/store/tiering":    {"internal/base/waiting", "internal/engine/reading", "internal/store/backup", "internal/store/shipment", "internal/store/tier", "internal/vfs", "segment", "internal/engine/condition", "internal/files/layout", "internal/engine/retention", "internal/files/leaderepoch"},
	"internal/dir/groupholds":   {"internal/engine/condition", "internal/engine/properties", "internal/engine/retention", "internal/engine/rewound", "internal/files/brokermeta"},
	"internal/dir/roster":       {"internal/engine/condition", "internal/engine/logfiles", "internal/engine/journal", "internal/engine/scrub", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "internal/files/partitionlist", "internal/store/backup", "internal/store/refetch", "internal/store/tier", "internal/vfs"},
	"internal/dir/checkpoints":  {"internal/engine/logfiles", "internal/files/checkpoint", "internal/files/layout", "internal/vfs"},
	"internal/store/shipment":   {"internal/base/fault", "internal/base/waiting", "internal/engine/condition", "internal/engine/epochs", "internal/engine/logfiles", "internal/engine/reading", "internal/engine/rewound", "internal/files/brokermeta", "internal/files/checkpoint", "internal/files/layout", "internal/files/producerstate", "internal/store/backup", "internal/store/tier", "internal/vfs", "segment"},
	"table":                     {"", "internal/engine/erasure", "internal/latest"},
	"internal/latest":           {"internal/base/workers", "", "record", "internal/base/bound", "internal/base/wallclock", "internal/engine/condition"},
	"internal/engine/revisions": {"internal/base/crc32c", "internal/base/fault", "internal/engine/rewound", "internal/files/checkpoint", "internal/engine/segmentset", "internal/files/manifest", "record", "segment"},

	"operate":                  {"", "embedded", "internal/operate/control", "internal/operate/monitor", "server"},
	"internal/operate/outcome": {"", "index", "offsetslog", "record", "internal/files/checkpoint", "internal/files/partitionlist", "internal/files/producerstate", "internal/files/txnindex"},
	"internal/operate/control": {"", "consumer", "remote", "server", "txn", "internal/base/version", "internal/base/waiting", "internal/engine/condition", "internal/files/brokermeta", "internal/files/layout",
		"internal/operate/monitor", "internal/operate/outcome", "internal/vfs", "internal/vfs/socket"},
	"internal/operate/monitor": {"", "consumer", "forward", "offsetslog", "record", "schedule", "server", "txn", "internal/base/fault", "internal/engine/condition", "internal/engine/properties",
		"internal/engine/scrub", "internal/files/layout", "internal/vfs"},

	"server/access":           {"internal/files/textfile", "internal/vfs"},
	"server/internal/auth":    {"server/access", "internal/broker/x500"},
	"server/internal/admin":   {"server/access", "server/internal/auth"},
	"internal/broker/certs":   {"internal/files/textfile", "internal/engine/condition", "internal/vfs"},
	"internal/files/dynamic":  {"internal/files/jsonfile", "internal/files/layout", "internal/vfs"},
	"server/internal/limit":   {},
	"server/internal/shape":   {},
	"internal/broker/catalog": {"internal/base/fault", "internal/files/partitionlist", "internal/files/serverfile", "", "internal/engine/properties", "internal/files/checkpoint", "internal/files/layout", "internal/vfs"},
	"server": {"internal/base/fault", "internal/files/serverfile", "internal/files/topicfile", "internal/engine/condition", "share", "internal/files/brokermeta", "internal/base/wire", "internal/engine/handles", "internal/base/waiting", "", "offsetslog", "record", "txn", "internal/files/layout", "internal/engine/properties", "internal/broker/catalog", "server/internal/shape",
		"internal/vfs", "server/access", "server/internal/admin", "server/internal/auth", "internal/broker/certs", "internal/files/dynamic", "server/internal/limit"},

	"internal/cluster/kafka":     {"internal/files/textfile", "internal/base/bound", "internal/base/waiting", "", "share", "internal/base/wire", "offsetslog", "record", "txn", "internal/vfs"},
	"internal/cluster/dirtopics": {"", "offsetslog", "internal/files/checkpoint"},
	"internal/cluster/mirror":    {"internal/base/crc32c", "internal/base/fault", "internal/engine/logfiles", "", "share", "internal/cluster/dirtopics", "internal/files/dynamic", "internal/engine/properties", "internal/vfs", "compaction", "offsetslog", "record", "txn", "internal/files/brokermeta", "internal/files/checkpoint", "internal/cluster/kafka", "internal/files/layout", "internal/base/waiting"},
	"forward":                    {"internal/engine/logfiles", "internal/engine/condition", "", "share", "internal/files/brokermeta", "offsetslog", "internal/cluster/kafka", "internal/cluster/mirror", "internal/base/waiting"},

	"internal/broker/testbroker": {"offsetslog", "server", "internal/files/layout", "internal/vfs"},
	"server/servertest":          {"", "offsetslog", "server", "server/access", "internal/broker/testbroker"},
}

const module = "github.com/seglog/seglog"

// testing libraries, and those that only a test or a command may have
var notInTheLibrary = []string{"testing", "github.com/stretchr/testify", "pgregory.net/rapid", "github.com/spf13/cobra", "log", "flag"}

// systemPackages may be imported only by internal/vfs. The same rule applies to the functions of package os.
var systemPackages = []string{"syscall", "golang.org/x/sys/unix", "golang.org/x/sys/windows", "github.com/edsrzf/mmap-go"}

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
			strings.HasPrefix(name, "internal/testkit") || name == "packages/pack" || name == "internal/broker/tuning" || len(p.GoFiles) == 0 {
			continue
		}
		allowed, known := allowedImports[name]
		require.True(t, known, "package %q is not in allowedImports: list what it may import", name)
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
				require.NotContains(t, systemPackages, i, "%q imports %q", name, i)
			}
		}
		if name != "internal/vfs" {
			for _, f := range p.GoFiles {
				requireNoSystemCalls(t, filepath.Join(p.Dir, f))
				if name != "internal/base/waiting" {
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

// requireNoBareCause fails if a file returns context.Cause without ctx.Err().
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
		if _, library := allowedImports[name]; library && strings.Contains(deps, "github.com/aws/") {
			linking = append(linking, name)
		}
	}
	require.Equal(t, []string{"remote/s3"}, linking)
}

func TestTheLibraryLinksNothingHeavy(t *testing.T) {
	t.Chdir(top)
	deps := func(packages ...string) string {
		out, err := exec.Command("go", append([]string{"list", "-deps"}, packages...)...).Output()
		require.NoError(t, err)
		return "\n" + string(out)
	}
	const decoder = "\ngolang.org/x/text/" // the standard library's own copy is in vendor/
	require.Contains(t, deps("./internal/files/textfile"), decoder)
	require.NotContains(t, deps(".", "./embedded", "./share"), decoder)
	light, heavy := deps(".", "./embedded"), deps("./operate")
	for _, name := range []string{"prometheus", "net/http", "franz-go"} {
		require.Contains(t, heavy, name)
		require.NotContains(t, light, name)
	}
}
