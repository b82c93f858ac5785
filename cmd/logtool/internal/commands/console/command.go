package console

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/server/access"
)

const defaultAddress = "127.0.0.1:9480"

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	var opts Options
	var users string
	cmd := &cobra.Command{
		Use:   "console PATH",
		Short: "browse topics, records, groups and segments in a web browser",
		Long: `Serve a read-only web console for a log directory, one log, the URL of a store, or
kafka://HOST:PORT. It takes no lock and changes nothing, so a broker may be running.
Ctrl-C stops it.

The console counts records exactly, searches and follows them, shows the lag of groups,
and draws the segments of each partition. "logtool serve --console" has the same pages,
and can also change topics and groups, and send records. So can this command with
--allow-changes, while "logtool serve" or a Go program that takes commands holds the directory.
Everyone who can open the console then has the rights of your user in that directory.

A non-loopback address requires --tls-cert, and --users or --tls-client-ca. With --users,
each user logs in, and sees what the ACLs allow.`,
		Example: "  logtool console /var/lib/kafka/data\n  logtool console s3://bucket/prefix\n" +
			"  logtool console kafka://localhost:9092 --schema orders=order.avsc",
		GroupID:           app.GroupInspect,
		Args:              app.OneArg("PATH"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 stopped, 1 could not read PATH or listen, 2 usage, 4 no backup in the store."),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.Path = args[0]
			return run(cmd, a, opts, users)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.Address, "listen", defaultAddress, "listen on `HOST:PORT`; port 0 takes a free one")
	opts.AddFlags(flags, "")
	flags.StringVar(&users, "users", "", "require a login, and apply the rights in `FILE`; see logtool users")
	flags.StringVar(&opts.Listener.TLSFiles.Cert, "tls-cert", "", "the console's certificate and chain, a PEM `FILE`")
	flags.StringVar(&opts.Listener.TLSFiles.Key, "tls-key", "", "the console's private key, a PEM `FILE`")
	flags.StringVar(&opts.Listener.TLSFiles.ClientCA, "tls-client-ca", "", "require client certificates signed by a CA in `FILE`")
	flags.BoolVar(&opts.Server.AllowUnauthenticatedNetwork, "allow-unauthenticated-network", false, "allow a non-loopback address without authentication")
	flags.BoolVar(&opts.Server.AllowUnencryptedNetwork, "allow-unencrypted-network", false, "allow a non-loopback address with passwords but no TLS")
	flags.BoolVar(&opts.Changes, "allow-changes", false, "make changes through the server or program that holds the directory")
	cmd.MarkFlagsMutuallyExclusive("allow-changes", "users")
	cmd.PreRunE = app.RefuseEmpty("a file", "users", "tls-cert", "tls-key", "tls-client-ca")
	return []*cobra.Command{preflight.ReachesBrokers(preflight.ReadsStoresItself(cmd))}
}

func run(cmd *cobra.Command, a *app.App, opts Options, users string) (err error) {
	opts.Server.Logger = slog.New(slog.NewTextHandler(a.Stderr, nil))
	if users != "" {
		opts.Server.Security.Users, err = access.Open(users)
		if err != nil {
			return err
		}
		opts.Listener.SASL = opts.Listener.TLSFiles.ClientCA == ""
	}
	if err := checkPath(cmd.Context(), a, opts.Path); err != nil {
		return err
	}
	if opts.Changes {
		if holder, err := control.Find(opts.Path); holder == nil {
			return cmp.Or(err, app.Hint(app.UsageErrorf("--allow-changes needs a log directory whose holder takes commands"), app.ListenAdvice))
		}
	}
	c, err := Start(a, opts)
	if err != nil {
		return err
	}
	defer c.Close()
	if a.Out.JSON() {
		err = json.NewEncoder(a.Out).Encode(map[string]string{"console": c.URL})
	} else {
		err = a.Out.Linef("console on %s", c.URL)
	}
	if err != nil {
		return err
	}
	a.Out.Flush()
	<-cmd.Context().Done()
	return nil
}

// checkPath makes the command fail at once if no page could be shown.
func checkPath(ctx context.Context, a *app.App, path string) error {
	s, err := openSession(ctx, a, path)
	if err != nil {
		return err
	}
	defer s.run.Close()
	s.run.Patience = 0 // a broker may still be starting
	found, err := selection.SelectWhole(s.run, []string{s.path}, nil)
	if err != nil || !found.Single {
		return err
	}
	log, err := logreader.OpenReader(s.run, found.Logs[0])
	if app.IsDamage(err) { // the console shows it
		return nil
	} else if err != nil {
		return err
	}
	return log.Close()
}

// Flags are the flags that both commands have for the console.
type Flags struct {
	// Hosts are the names that a browser may use, besides localhost and IP addresses.
	Hosts []string
	// BasePath is the path under which a proxy serves the console.
	BasePath string
	schemas  decoding.Flags
	prefix   string
}

// AddFlags adds the flags, each with the prefix before its name.
func (f *Flags) AddFlags(flags *pflag.FlagSet, prefix string) {
	f.prefix = prefix
	flags.StringSliceVar(&f.Hosts, prefix+"host", nil, "let browsers reach the console under this `NAME`, besides localhost and IP addresses")
	flags.StringVar(&f.BasePath, prefix+"base-path", "", "serve the console under `/PREFIX`, as for a proxy")
	f.schemas.Add(flags, prefix)
	f.schemas.AddFiles()
}
