// Package serve has the commands serve, which runs the broker, and health, which checks one.
package serve

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newServeCommand(a), newHealthCommand(a)}
}
