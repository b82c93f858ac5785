// Package stat has the commands that summarize logs and log directories: ls, stat, top and report.
package stat

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{preflight.ReachesBrokers(preflight.ReadsStores(newLsCommand(a)), "from", "to", "all"), preflight.ReadsStores(newStatCommand(a)), newTopCommand(a), newReportCommand(a)}
}
