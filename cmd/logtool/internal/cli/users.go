package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/cmd/logtool/internal/users"
	"github.com/seglog/seglog/server/access"
)

func newUsersCommand(app *App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "users",
		Short: "passwords, rights and quotas of a server",
		Long: `Manage the file that "logtool serve --users FILE" reads. A running server takes in
changes within a second. kafka-configs and kafka-acls change the same file.

The user of a client certificate is its subject, such as CN=shop,O=Acme.`,
		Example:     "  logtool users add users.json shop\n  logtool users grant users.json shop --write orders",
		GroupID:     groupOther,
		Args:        noCommand,
		Annotations: exitStatus("0 done, 2 usage."),
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newUsersAdd(app), newUsersPasswd(app), newUsersRemove(app), newUsersGrant(app), newUsersRevoke(app), newUsersQuota(app), newUsersList(app))
	return cmd
}

// userCommand completes a command that changes one user. run returns what it did.
func userCommand(app *App, cmd *cobra.Command, open func(string) (*access.Store, error), run func(ctx context.Context, file *access.Store, name string) (string, error)) *cobra.Command {
	cmd.Annotations = exitStatus("0 done, 1 could not read or write, or refused, 2 usage, 4 no such user or right.")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) != 2 || args[0] == "" {
			return errors.New("want two arguments: FILE and NAME")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, err := open(args[0])
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(args[1], "User:")
		switch did, err := run(cmd.Context(), file, name); {
		case errors.Is(err, access.ErrInvalid):
			return UsageErrorf("%v", err)
		case err != nil:
			return err
		case app.Out.JSON():
			return app.emitUser(file.Policy(), name)
		default:
			return app.Out.Linef("%s: %s", escaped(name), did)
		}
	}
	return cmd
}

// setPassword checks the name before it asks, and again while the file is locked.
func (app *App) setPassword(ctx context.Context, file *access.Store, name string, isNew, admin bool) error {
	check := func(p *access.Policy) error {
		switch exists := len(p.Users[name].Credentials) > 0; {
		case exists && isNew:
			return Hint(fmt.Errorf("user %q exists", name), "logtool users passwd")
		case !exists && !isNew:
			return NotFoundf("no user %q with a password", name)
		}
		return nil
	}
	if err := check(file.Policy()); err != nil {
		return err
	}
	password, err := users.ReadPassword(ctx, app.Stdin, app.Stderr)
	if err != nil {
		return err
	}
	if password != strings.TrimSpace(password) {
		app.Warnf("the password begins or ends with white space, which is part of it")
	}
	return file.Update(func(p *access.Policy) error {
		p.SetAdmin(name, admin || p.Users[name].Admin)
		return cmp.Or(check(p), p.SetPassword(name, password))
	})
}

func newUsersAdd(app *App) *cobra.Command {
	var admin bool
	cmd := &cobra.Command{
		Use:   "add FILE NAME",
		Short: "add a user with a password",
		Long: `Add a user, and create FILE if it is missing. On a terminal the command asks for the
password. Otherwise it reads the first line of stdin. A new user has no rights.`,
		Example: "  logtool users add users.json admin --admin\n  logtool users add users.json shop < password.txt",
	}
	cmd.Flags().BoolVar(&admin, "admin", false, "let the user do everything")
	return userCommand(app, cmd, access.Create, func(ctx context.Context, file *access.Store, name string) (string, error) {
		return "added", app.setPassword(ctx, file, name, true, admin)
	})
}

func newUsersPasswd(app *App) *cobra.Command {
	return userCommand(app, &cobra.Command{
		Use:     "passwd FILE NAME",
		Short:   "change a user's password",
		Long:    "Ask for a new password, or read it from stdin. The server closes the connections that\nlogged in with the old one.",
		Example: "  logtool users passwd users.json shop",
	}, access.Open, func(ctx context.Context, file *access.Store, name string) (string, error) {
		return "password changed", app.setPassword(ctx, file, name, false, false)
	})
}

func newUsersRemove(app *App) *cobra.Command {
	return userCommand(app, &cobra.Command{
		Use:     "remove FILE NAME",
		Short:   "remove a user",
		Long:    "Remove a user's password, ACLs and quota. The server closes the connections that\nlogged in with that password.",
		Example: "  logtool users remove users.json shop",
	}, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		return "removed", file.Update(func(p *access.Policy) error {
			if !slices.Contains(p.Names(), name) {
				return NotFoundf("no user %q", name)
			}
			p.Remove(name)
			return nil
		})
	})
}

func newUsersGrant(app *App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant FILE NAME",
		Short: "give rights to a user",
		Long: `Give rights to a user, or with the NAME '*' to all users. A topic, group or id that
ends in * is a prefix. Each flag can be repeated. FILE is created if it is missing.`,
		Example: "  logtool users grant users.json shop --write 'orders*'\n  logtool users grant users.json billing --read orders --group billing",
	}
	rights := users.AddFlags(cmd.Flags())
	return userCommand(app, cmd, access.Create, func(_ context.Context, file *access.Store, name string) (string, error) {
		app.warnOfUnknownUser(file, name)
		return "granted", file.Update(func(p *access.Policy) error { return rights.Grant(p, name) })
	})
}

func (app *App) warnOfUnknownUser(file *access.Store, name string) {
	if len(file.Policy().Users[name].Credentials) == 0 && name != access.Everybody && name != access.Anonymous && !strings.Contains(name, "=") {
		app.Warnf("user %q cannot log in yet: see logtool users add", name)
	}
}

func newUsersRevoke(app *App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "revoke FILE NAME",
		Short:   "take rights from a user",
		Long:    "Undo a grant. Name the rights as the grant did.",
		Example: "  logtool users revoke users.json shop --write 'orders*'",
	}
	rights := users.AddFlags(cmd.Flags())
	return userCommand(app, cmd, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		err := file.Update(func(p *access.Policy) error { return rights.Revoke(p, name) })
		if errors.Is(err, users.ErrNotGranted) {
			err = Hint(NotFoundf("%v", err), "logtool users list")
		}
		return "revoked", err
	})
}

func newUsersQuota(app *App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "quota FILE NAME",
		Short:   "limit a user's bytes per second",
		Long:    "Limit all connections of a user together. The NAME '*' sets the default for each user.\nA SIZE of 0 removes the quota.",
		Example: "  logtool users quota users.json shop --produce 1MiB --fetch 10MiB",
	}
	produce := cmd.Flags().String("produce", "", "the user may write `SIZE` per second")
	fetch := cmd.Flags().String("fetch", "", "the user may read `SIZE` per second")
	set := func(rate *float64, flag, text string) error {
		switch text {
		case "":
			return nil
		case "0":
			*rate = 0
			return nil
		}
		n, err := typed.Size(strings.TrimSuffix(text, "/s"))
		if *rate = float64(n); err != nil {
			return UsageErrorf("--%s: %v", flag, err)
		}
		return nil
	}
	return userCommand(app, cmd, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		if *produce == "" && *fetch == "" {
			return "", UsageErrorf("give --produce, --fetch or both")
		}
		app.warnOfUnknownUser(file, name)
		return "quota set", file.Update(func(p *access.Policy) error {
			q := p.Quotas[name]
			err := cmp.Or(set(&q.Produce, "produce", *produce), set(&q.Fetch, "fetch", *fetch))
			p.Quotas[name] = q
			return err
		})
	})
}

func newUsersList(app *App) *cobra.Command {
	return &cobra.Command{
		Use:         "list FILE",
		Short:       "the users with their rights and quotas",
		Long:        "List the users with their rights, and the quotas that apply to them.",
		Example:     "  logtool users list users.json",
		Args:        oneArg("FILE"),
		Annotations: exitStatus("0 done, 1 could not read, 2 usage."),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := access.Open(args[0])
			if err != nil {
				return err
			}
			return app.listUsers(file.Policy())
		},
	}
}

func (app *App) listUsers(p *access.Policy) (err error) {
	if app.Out.JSON() {
		for _, name := range p.Names() {
			err = cmp.Or(err, app.emitUser(p, name))
		}
		return err
	}
	rate := func(bytes float64) string {
		if bytes == 0 {
			return "-"
		}
		return app.Out.Size(int64(min(bytes, 1<<62))) + "/s"
	}
	table := app.Out.Table(Left("USER"), Left("PASSWORD"), Right("PRODUCE"), Right("FETCH"), Left("RIGHTS"))
	for _, name := range p.Names() {
		password, q := "-", p.QuotaOf(name)
		if len(p.Users[name].Credentials) > 0 {
			password = "set"
		}
		table.Row(escaped(name), password, rate(q.Produce), rate(q.Fetch), escaped(users.Describe(p, name)))
	}
	return table.Flush()
}

func (app *App) emitUser(p *access.Policy, name string) error {
	mechanisms := slices.AppendSeq([]access.Mechanism{}, maps.Keys(p.Users[name].Credentials))
	slices.Sort(mechanisms)
	return app.Out.Emit(app.Out.Object("user").String("name", name).Bool("admin", p.Users[name].Admin).
		Value("mechanisms", mechanisms).Value("acls", users.ACLs(p, name)).Value("quota", p.QuotaOf(name)))
}
