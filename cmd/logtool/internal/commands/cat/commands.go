// Package cat prints the records of logs: the command cat, with its filters and formats.
package cat

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{preflight.ReachesBrokers(preflight.ReadsStores(newCatCommand(a)))}
}
