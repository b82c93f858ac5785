// Package edit has the commands that change the records of a log: append, compact, pack and trim.
package edit

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newAppendCommand(a), newCompactCommand(a), newPackCommand(a), newTrimCommand(a)}
}
