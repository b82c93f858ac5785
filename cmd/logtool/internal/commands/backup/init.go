package backup

import (
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

func newInitCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "init URL",
		Short: "declare that an empty store is meant to be new",
		Long: `Declare that an empty store is meant to be new. A store whose URL is mistyped, or whose
disk is not mounted, is empty too. So "logtool serve" refuses any other empty store if it
should fill an empty DIR from it, with --restore or --standby, or if DIR has had another store.

Run it once, when you set up a deployment or move its backup. It fails if the store is in use.

` + urlHelp,
		Example:           "  logtool init s3://bucket/prefix",
		GroupID:           app.GroupBackup,
		Args:              app.OneArg("URL"),
		ValidArgsFunction: cobra.NoFileCompletions,
		Annotations:       app.ExitStatus("0 done, 1 could not read or write, or the store is in use, 2 usage."),
		RunE: func(cmd *cobra.Command, args []string) error {
			store, err := openStore(cmd.Context(), a, args[0])
			if err != nil {
				return err
			}
			switch err := seglog.InitStore(cmd.Context(), store); {
			case errors.Is(err, fs.ErrExist):
				return app.Hint(oneLine{err}, "an empty directory or prefix; a store that has a backup needs no init")
			case err != nil:
				return explain(err, store)
			case a.Out.JSON():
				return a.Out.Emit(a.Out.Object("initialized").Text("store", store.String()))
			}
			return a.Out.Linef("initialized %s for a new backup", store)
		},
	}
}
