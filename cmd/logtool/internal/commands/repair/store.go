package repair

import (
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
