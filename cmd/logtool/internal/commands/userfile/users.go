// Package userfile has the command users, which edits the users file of a server.
package userfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/cmd/logtool/internal/users"
	"github.com/seglog/seglog/server/access"
)

func newUsersCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "users",
		Short: "manage the passwords, rights and quotas of a server",
		Long: `Manage the file that "logtool serve --users FILE" reads. A running server applies
changes within a second. kafka-configs and kafka-acls change the same file.

The user of a client certificate is its subject, such as CN=shop,O=Acme.`,
		Example:     "  logtool users add users.json shop\n  logtool users grant users.json shop --write orders",
		GroupID:     app.GroupBroker,
		Args:        app.NoCommand,
		Annotations: app.ExitStatus("0 done, 2 usage."),
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newUsersAdd(a), newUsersPasswd(a), newUsersRemove(a), newUsersGrant(a), newUsersRevoke(a), newUsersQuota(a), newUsersList(a))
	return cmd
}

// userCommand adds the arguments and output of a command that changes one user. run returns the message
// to print.
func userCommand(a *app.App, cmd *cobra.Command, open func(string) (*access.Store, error), run func(ctx context.Context, file *access.Store, name string) (string, error)) *cobra.Command {
	cmd.Annotations = app.ExitStatus("0 done, 1 could not read or write, or refused, 2 usage, 4 no such user or right.")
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
		var did string
		err = safety.ChangeFile(cmd.Context(), a, args[0], func() (err error) {
			did, err = run(cmd.Context(), file, name)
			return err
		})
		switch {
		case errors.Is(err, access.ErrInvalid):
			return app.UsageErrorf("%v", err)
		case err != nil:
			return err
		case a.Out.JSON():
			return emitUser(a, file.Policy(), name)
		default:
			return a.Out.Linef("%s: %s", app.Escaped(name), did)
		}
	}
	return cmd
}

// setPassword checks the user before it prompts, and again while the file is locked.
func setPassword(ctx context.Context, a *app.App, file *access.Store, name string, isNew, admin bool) error {
	check := func(p *access.Policy) error {
		switch exists := len(p.Users[name].Credentials) > 0; {
		case exists && isNew:
			return app.Hint(fmt.Errorf("user %q exists", name), "logtool users passwd")
		case !exists && !isNew:
			return app.NotFoundf("no user %q with a password", name)
		}
		return nil
	}
	if err := check(file.Policy()); err != nil {
		return err
	}
	password, err := users.ReadPassword(ctx, a.Stdin, a.Stderr)
	if err != nil {
		return err
	}
	if password != strings.TrimSpace(password) {
		a.Warnf("the password begins or ends with white space, which is stored as part of it")
	}
	return file.Update(func(p *access.Policy) error {
		p.SetAdmin(name, admin || p.Users[name].Admin)
		return cmp.Or(check(p), p.SetPassword(name, password))
	})
}

func newUsersAdd(a *app.App) *cobra.Command {
	var admin bool
	cmd := &cobra.Command{
		Use:   "add FILE NAME",
		Short: "add a user with a password",
		Long: `Add a user, and create FILE if it is missing. On a terminal the command asks for the
password. Otherwise it reads the first line of stdin. A new user has no rights.`,
		Example: "  logtool users add users.json admin --admin\n  logtool users add users.json shop < password.txt",
	}
	cmd.Flags().BoolVar(&admin, "admin", false, "give the user all rights")
	return userCommand(a, cmd, access.Create, func(ctx context.Context, file *access.Store, name string) (string, error) {
		return "added", setPassword(ctx, a, file, name, true, admin)
	})
}

func newUsersPasswd(a *app.App) *cobra.Command {
	return userCommand(a, &cobra.Command{
		Use:     "passwd FILE NAME",
		Short:   "change a user's password",
		Long:    "Ask for a new password, or read it from stdin. The server closes the connections that\nlogged in with the old one.",
		Example: "  logtool users passwd users.json shop",
	}, access.Open, func(ctx context.Context, file *access.Store, name string) (string, error) {
		return "password changed", setPassword(ctx, a, file, name, false, false)
	})
}

func newUsersRemove(a *app.App) *cobra.Command {
	return userCommand(a, &cobra.Command{
		Use:     "remove FILE NAME",
		Short:   "remove a user",
		Long:    "Remove a user's password, ACLs and quota. The server closes the connections that\nlogged in with that password.",
		Example: "  logtool users remove users.json shop",
	}, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		return "removed", file.Update(func(p *access.Policy) error {
			if !slices.Contains(p.Names(), name) {
				return app.NotFoundf("no user %q", name)
			}
			p.Remove(name)
			return nil
		})
	})
}

func newUsersGrant(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant FILE NAME",
		Short: "give rights to a user",
		Long: `Give rights to a user, or with the NAME '*' to all users. A topic, group or id that
ends in * is a prefix. Each flag can be repeated. FILE is created if it is missing.`,
		Example: "  logtool users grant users.json shop --write 'orders*'\n  logtool users grant users.json billing --read orders --group billing",
	}
	rights := users.AddFlags(cmd.Flags())
	return userCommand(a, cmd, access.Create, func(_ context.Context, file *access.Store, name string) (string, error) {
		warnOfUnknownUser(a, file, name)
		return "granted", file.Update(func(p *access.Policy) error { return rights.Grant(p, name) })
	})
}

func warnOfUnknownUser(a *app.App, file *access.Store, name string) {
	if len(file.Policy().Users[name].Credentials) == 0 && name != access.Everybody && name != access.Anonymous && !strings.Contains(name, "=") {
		a.Warnf("user %q cannot log in yet: see logtool users add", name)
	}
}

func newUsersRevoke(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "revoke FILE NAME",
		Short:   "take rights from a user",
		Long:    "Undo a grant. Pass the same flags as to grant.",
		Example: "  logtool users revoke users.json shop --write 'orders*'",
	}
	rights := users.AddFlags(cmd.Flags())
	return userCommand(a, cmd, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		err := file.Update(func(p *access.Policy) error { return rights.Revoke(p, name) })
		if errors.Is(err, users.ErrNotGranted) {
			err = app.Hint(app.NotFoundf("%v", err), "logtool users list")
		}
		return "revoked", err
	})
}

func newUsersQuota(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "quota FILE NAME",
		Short:   "limit a user's bytes per second",
		Long:    "Limit all connections of a user together. The NAME '*' sets the default for each user.\nA SIZE of 0 removes the quota.",
		Example: "  logtool users quota users.json shop --produce 1MiB --fetch 10MiB",
	}
	produce := cmd.Flags().String("produce", "", "maximum produce `SIZE` per second")
	fetch := cmd.Flags().String("fetch", "", "maximum fetch `SIZE` per second")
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
			return app.UsageErrorf("--%s: %v", flag, err)
		}
		return nil
	}
	return userCommand(a, cmd, access.Open, func(_ context.Context, file *access.Store, name string) (string, error) {
		if *produce == "" && *fetch == "" {
			return "", app.UsageErrorf("pass --produce, --fetch or both")
		}
		warnOfUnknownUser(a, file, name)
		return "quota set", file.Update(func(p *access.Policy) error {
			q := p.Quotas[name]
			err := cmp.Or(set(&q.Produce, "produce", *produce), set(&q.Fetch, "fetch", *fetch))
			p.Quotas[name] = q
			return err
		})
	})
}

func newUsersList(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list FILE",
		Short:       "list users with their rights and quotas",
		Long:        "List the users with their rights, and the quotas that apply to them.",
		Example:     "  logtool users list users.json",
		Args:        app.OneArg("FILE"),
		Annotations: app.ExitStatus("0 done, 1 could not read, 2 usage."),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := access.Open(args[0])
			if err != nil {
				return err
			}
			return listUsers(a, file.Policy())
		},
	}
}

func listUsers(a *app.App, p *access.Policy) (err error) {
	if a.Out.JSON() {
		for _, name := range p.Names() {
			err = cmp.Or(err, emitUser(a, p, name))
		}
		return err
	}
	rate := func(bytes float64) string {
		if bytes == 0 {
			return "-"
		}
		return a.Out.Size(int64(min(bytes, 1<<62))) + "/s"
	}
	table := a.Out.Table(app.Left("USER"), app.Left("PASSWORD"), app.Right("PRODUCE"), app.Right("FETCH"), app.Left("RIGHTS"))
	for _, name := range p.Names() {
		password, q := "-", p.QuotaOf(name)
		if len(p.Users[name].Credentials) > 0 {
			password = "set"
		}
		table.Row(app.Escaped(name), password, rate(q.Produce), rate(q.Fetch), app.Escaped(users.Describe(p, name)))
	}
	return table.Flush()
}

func emitUser(a *app.App, p *access.Policy, name string) error {
	mechanisms := slices.AppendSeq([]access.Mechanism{}, maps.Keys(p.Users[name].Credentials))
	slices.Sort(mechanisms)
	return a.Out.Emit(a.Out.Object("user").String("name", name).Bool("admin", p.Users[name].Admin).
		Value("mechanisms", mechanisms).Value("acls", users.ACLs(p, name)).Value("quota", p.QuotaOf(name)))
}

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command { return []*cobra.Command{newUsersCommand(a)} }
