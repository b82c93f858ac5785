package safety

import (
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/server"
)

// AccessOf returns how a server with this configuration restricts its clients.
func AccessOf(config server.Config) serverfile.Access {
	switch {
	case config.Server.Security.Users != nil:
		return serverfile.Users
	case slices.ContainsFunc(config.Listeners, func(l server.Listener) bool { return l.TLSFiles.ClientCA != "" && !l.TLSFiles.ClientOptional }):
		return serverfile.Certificates
	}
	return ""
}

// CheckAccess refuses a configuration that restricts clients less than the last server of its directory did. The
// argument `without` is the flag --without-users.
func CheckAccess(earlier serverfile.Access, config server.Config, without bool) error {
	now, flag, was := AccessOf(config), "--users", "was served"
	switch {
	case without && now == serverfile.Users:
		return app.UsageErrorf("--without-users cannot be combined with users")
	case without || earlier == "" || now == earlier || now == serverfile.Users:
		return nil
	case earlier == serverfile.Certificates:
		flag = "--tls-client-ca"
	case earlier == serverfile.Unknown:
		was = "has lost its seglog.server, so it may have been served"
	}
	return app.Hint(app.UsageErrorf("%s %s with %s, and without that every client could read and change all topics", config.Path, was, flag),
		"the same command with "+flag+" FILE, or once with --without-users if that is meant")
}
