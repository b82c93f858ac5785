package cli

import (
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/base/version"
)

func newVersionCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "print the version and the supported formats",
		Example:     "  logtool version\n  logtool version -o json",
		GroupID:     app.GroupOther,
		Args:        app.NoArgs,
		Annotations: app.ExitStatus("0 done, 2 usage."),
		RunE:        func(*cobra.Command, []string) error { return printVersion(a) },
	}
}

func printVersion(a *app.App) error {
	b := describeBuild(debug.ReadBuildInfo())
	if a.Out.JSON() {
		return a.Out.Emit(a.Out.Object("version").
			String("version", version.Number).String("revision", b.revision).String("go", b.goVersion))
	}
	if err := a.Out.Linef("logtool %s (%s, %s)", version.Number, b.revision, b.goVersion); err != nil {
		return err
	}
	return a.Out.Linef("reads   %s", readable)
}

// readable is what this version can read, in one line.
const readable = "record batch v2, message sets v0 and v1; offset, time and transaction index; producer snapshot v1; checkpoints v0"

type build struct{ revision, goVersion string }

// describeBuild returns the commit and the compiler that the go command recorded in the program.
// It records no commit in a test, or outside a git clone.
func describeBuild(info *debug.BuildInfo, ok bool) build {
	b := build{"unknown", "unknown"}
	if !ok {
		return b
	}
	b.goVersion = info.GoVersion
	modified := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.revision = s.Value[:min(7, len(s.Value))]
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	if modified {
		b.revision += "+"
	}
	return b
}
