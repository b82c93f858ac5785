package cli

import (
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
)

func TestTheReportAndTheConsoleNameTheStoreInARepair(t *testing.T) {
	repairs := regexp.MustCompile(`logtool repair (--remote \S+ )?\S*orders-0'?( --remote URL)? --yes( --remote \S+)?`)
	for _, kind := range []string{"shipped", "named", "one-time backup"} {
		t.Run(kind, func(t *testing.T) {
			var opts seglog.DirOptions
			var flags []string
			path := t.TempDir()
			if kind != "one-time backup" {
				store, err := remote.NewDirectory(path, nil)
				require.NoError(t, err)
				opts.Remote.Store = store
			}
			if kind == "named" {
				flags = []string{"--remote", urlOfStore(t, path)}
			}
			data := withOrders(t, opts, 1)
			testkit.Edit(t, testkit.SegmentFile(filepath.Join(data, "orders-0"), 0, ".log"), func(b []byte) []byte { b[70]++; return b })

			b := startConsole(t, append([]string{"console", data}, flags...)...)
			for name, page := range map[string]string{
				"report":  html.UnescapeString(run(t, append([]string{"report", data, "--html", "-"}, flags...)...).stdout),
				"record":  b.page(http.StatusInternalServerError, "/topics/orders/0/0", nil),
				"check":   b.get("/health?check=on"),
				"health":  b.get("/health"),
				"storage": b.get("/storage"),
			} {
				commands := repairs.FindAllString(page, -1)
				require.NotEmpty(t, commands, "%s: %s", name, page)
				if kind == "one-time backup" { // the command that gives up the records comes second
					commands = commands[:1]
				}
				for _, command := range commands {
					require.Equal(t, 1, strings.Count(command, " --remote "), "%s: %s", name, command)
				}
			}
		})
	}
}

func TestRepairReplacesADamagedFileOfRewinds(t *testing.T) {
	for name, status := range map[string]int{layout.RewoundName: 3, "orders-0/" + layout.RewoundName: 0} {
		t.Run(name, func(t *testing.T) {
			data := withOrders(t, seglog.DirOptions{}, 1)
			path := filepath.Join(data, name)
			testkit.WriteFile(t, path, []byte("damaged\n"))
			if status != 0 {
				require.Regexp(t, `try: logtool repair \S+ --yes`, run(t, "verify", data).stderr)
			}

			plan := run(t, "repair", data)
			require.Equal(t, status, plan.status, plan.stderr)
			require.Contains(t, plan.stdout, layout.RewoundName)
			require.Contains(t, run(t, "verify", data).stdout, layout.RewoundName, "a dry run changes nothing")

			repaired := run(t, "repair", data, "--yes")
			require.Zero(t, repaired.status, repaired.stderr)
			require.Contains(t, repaired.stdout, layout.RewoundName)
			require.FileExists(t, path, "it stands for the rewinds that are unknown now")
			require.NotContains(t, succeeds(t, "verify", data), layout.RewoundName)
			if status != 0 {
				require.Contains(t, repaired.stderr, "check the offsets of all groups")
				saved, err := os.ReadFile(path + ".cut")
				require.NoError(t, err)
				require.Equal(t, "damaged\n", string(saved))
			}

			d := testkit.OpenDir(t, data, seglog.DirOptions{})
			require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 0), 1)
		})
	}
}
