// Package edit has the commands that change the records of a log: append, compact, erase, pack and trim.
package edit

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{
		logdir.ReachesBrokers(newAppendCommand(a), "set-aside", "force"), newCompactCommand(a), newEraseCommand(a), newPackCommand(a), newTrimCommand(a),
	}
}
