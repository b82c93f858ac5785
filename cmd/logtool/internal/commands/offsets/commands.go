// Package offsets has the command offsets, which lists and changes the committed offsets of
// consumer groups. Other commands read those offsets through OpenReadOnly.
package offsets

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newOffsetsCommand(a)}
}
