// Package appending appends records from standard input to a log or a topic: the command append.
package appending

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{preflight.ReachesBrokers(newAppendCommand(a), "set-aside", "force")}
}
