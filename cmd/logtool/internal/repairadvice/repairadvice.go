// Package repairadvice completes advice to run logtool repair, which gives up records unless it is told of their store.
package repairadvice

import (
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/store/backup"
)

// OmittedStore returns the flag that a repair of the log or log directory at path needs to fetch from its store.
// It returns "" if there is no store, if this run has the flag, or if a server does the repair.
func OmittedStore(a *app.App, path string) string {
	if !backup.HasShipped(a.FS, path) {
		path = filepath.Join(path, "..")
	}
	if a.Remote != nil || !backup.HasShipped(a.FS, path) || ondisk.HeldByWriter(a.FS, path) {
		return ""
	}
	if urls := backup.ShippedTo(a.FS, path); len(urls) == 1 {
		return "--remote " + app.Visible(typed.ShellWord(urls[0]))
	}
	return "--remote URL"
}

// WithStore adds OmittedStore to advice that is a repair.
func WithStore(a *app.App, path, advice string) string {
	command, _, _ := strings.Cut(advice, "  # ")
	if !strings.HasPrefix(command, "logtool repair ") || !strings.HasSuffix(command, " --yes") ||
		strings.Contains(command, " --remote ") {
		return advice
	}
	if flag := OmittedStore(a, path); flag != "" {
		return command + " " + flag
	}
	return advice
}

// FetchFirst returns the advice that precedes a repair which would give up records, or "" if the repair can fetch them.
// A log has no trace of a one-time backup, so the URL is unknown.
func FetchFirst(a *app.App, repair string) string {
	if a.Remote != nil || !strings.HasPrefix(repair, "logtool repair ") || !strings.HasSuffix(repair, " --yes") ||
		strings.Contains(repair, " --remote ") {
		return ""
	}
	return strings.TrimSuffix(repair, "--yes") + "--remote URL --yes"
}
