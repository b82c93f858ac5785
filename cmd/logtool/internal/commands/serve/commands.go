// Package serve has the command serve, which runs the broker.
package serve

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newServeCommand(a)}
}
