package repo_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// toolLayers orders the packages in cmd/logtool/internal, from the lowest up. A package may import
// those of lower layers. A name is a pattern, so a new package in commands/ needs no entry.
var toolLayers = [][]string{
	{"escaping"},
	{"interrupt", "typed", "profile", "schema", "users", "servelog", "kafkadump", "metarecord", "bench", "stores", "testcontrol", "jaas", "front", "offsetcsv", "javaprops"},
	{"health", "htmlreport", "storefs"},
	{"app"},
	{"match", "website", "views", "listeners", "ondisk", "brokerclient"},
	{"logdir", "lonesegment", "repairadvice"},
	{"selection", "safety", "logreader"},
	{"preflight", "decoding"},
	{"browse"},
	{"commands/*"},
	{"cli"},
	{"gendocs"},
}

// commandImports lists the only imports between packages of commands.
var commandImports = map[string][]string{
	"commands/console": {"commands/dump", "commands/offsets", "commands/repair"}, // its pages show their results
	"commands/serve":   {"commands/console"},
	"commands/copying": {"commands/offsets"},                                    // copy reads the groups of a directory
	"commands/erase":   {"commands/offsets"},                                    // it warns of unread tombstones
	"commands/trim":    {"commands/offsets"},                                    // it warns of unread records
	"commands/repair":  {"commands/backup", "commands/offsets"},                 // verify takes a URL, and names the groups that a loss affects
	"commands/stat":    {"commands/offsets", "commands/repair", "commands/txn"}, // report includes their results
}

type toolPackage struct {
	imports []string // of other packages in cmd/logtool/internal
}

// toolPackages reads the source for all operating systems, without tests.
func toolPackages(t *testing.T) map[string]toolPackage {
	const root = "cmd/logtool/internal"
	packages := map[string]toolPackage{}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		require.NoError(t, err)
		p := packages[path.Dir(name)]
		for _, spec := range file.Imports {
			if imported, ok := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/"+root+"/"); ok {
				p.imports = append(p.imports, imported)
			}
		}
		packages[path.Dir(name)] = p
		return nil
	}))
	require.Contains(t, packages, "cli")
	return packages
}

func toolLayerOf(t *testing.T, name string) int {
	layer := slices.IndexFunc(toolLayers, func(patterns []string) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool {
			ok, _ := path.Match(pattern, name)
			return ok
		})
	})
	require.NotEqual(t, -1, layer, "add %q to toolLayers", name)
	return layer
}

func TestImportsOfLogtoolPointDown(t *testing.T) {
	t.Chdir(top)
	for name, p := range toolPackages(t) {
		layer := toolLayerOf(t, name)
		for _, imported := range p.imports {
			if !slices.Contains(commandImports[name], imported) {
				require.Less(t, toolLayerOf(t, imported), layer, "%q imports %q", name, imported)
			}
		}
	}
}
