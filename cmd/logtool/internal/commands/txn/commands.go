// Package txn has the commands producers and transactions. Other commands list open transactions
// through OpenTransactions.
package txn

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newProducersCommand(a), newTransactionsCommand(a)}
}
