// Package repair has the commands that find and repair damage: verify, reindex, recover, repair and
// replay. Other commands run the checks of verify through VerifyAll.
package repair

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newVerifyCommand(a), newReindexCommand(a), newRecoverCommand(a), newRepairCommand(a), newReplayCommand(a)}
}
