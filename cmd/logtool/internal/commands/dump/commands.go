// Package dump shows the contents of the files of a log: dump prints them, and lookup shows how a
// record is found in them.
package dump

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{preflight.ReadsStores(newDumpCommand(a)), preflight.ReadsStores(newLookupCommand(a))}
}
