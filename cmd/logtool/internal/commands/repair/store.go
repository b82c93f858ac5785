package repair

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/store/backup"
)

// omittedStore returns the flag that a repair of the log or log directory at path needs to fetch from its store.
// It returns "" if there is no store, if this run has the flag, or if a server does the repair.
func omittedStore(a *app.App, path string) string {
	if !backup.HasShipped(a.FS, path) {
		path = filepath.Join(path, "..")
	}
	if a.Remote != nil || !backup.HasShipped(a.FS, path) || logdir.HeldByWriter(a.FS, path) {
		return ""
	}
	if urls := backup.ShippedTo(a.FS, path); len(urls) == 1 {
		return "--remote " + app.Visible(typed.ShellWord(urls[0]))
	}
	return "--remote URL"
}

// withStore adds omittedStore to advice that is a repair.
func withStore(a *app.App, path, advice string) string {
	command, _, _ := strings.Cut(advice, "  # ")
	if !strings.HasPrefix(command, "logtool repair ") || !strings.HasSuffix(command, " --yes") ||
		strings.Contains(command, " --remote ") {
		return advice
	}
	if flag := omittedStore(a, path); flag != "" {
		return command + " " + flag
	}
	return advice
}

// fetchFirst returns the advice that precedes a repair which would give up records, or "" if the repair can fetch them.
// A log has no trace of a one-time backup, so the URL is unknown.
func fetchFirst(a *app.App, repair string) string {
	if a.Remote != nil || !strings.HasPrefix(repair, "logtool repair ") || !strings.HasSuffix(repair, " --yes") ||
		strings.Contains(repair, " --remote ") {
		return ""
	}
	return strings.TrimSuffix(repair, "--yes") + "--remote URL --yes"
}

// suggestFetch prints the result of fetchFirst. It is no "try:" line, because it cannot be run as it is.
func suggestFetch(a *app.App, fetch string) {
	if fetch != "" && !a.Quiet {
		fmt.Fprintf(a.StderrAfterOut(), "first, if there is a backup: %s  # without --remote, the damaged or missing records are given up\n", fetch)
	}
}
