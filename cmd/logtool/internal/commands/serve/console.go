package serve

import (
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/console"
	"github.com/seglog/seglog/server"
)

// The keys of KAFKA_SEGLOG_CONSOLE and the variables that go with it, which stand for flags and not for settings.
const (
	consoleKey         = "seglog.console"
	consoleHostsKey    = "seglog.console.hosts"
	consoleBasePathKey = "seglog.console.base.path"
)

// consoleFlags has the flag --console and those that go with it.
type consoleFlags struct {
	address string
	console.Flags
	running *console.Console // nil without --console
}

func (f *consoleFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.address, "console", "", "serve a web console on `HOST:PORT`")
	f.AddFlags(cmd.Flags(), "console-")
}

// takeVariables applies the variables for the console, unless flags override them.
func (f *consoleFlags) takeVariables(v *variables) {
	if f.address == "" {
		f.address = v.values[consoleKey]
	}
	if hosts := v.values[consoleHostsKey]; hosts != "" && f.Hosts == nil {
		f.Hosts = strings.Fields(strings.NewReplacer(",", " ", ";", " ").Replace(hosts))
	}
	if f.BasePath == "" {
		f.BasePath = v.values[consoleBasePathKey]
	}
	v.take(consoleBasePathKey)
	v.take(consoleKey)
	v.take(consoleHostsKey)
}

// startConsole gives the console the users of the server, and the certificate of its first listener with TLS.
func (s *serve) startConsole(cmd *cobra.Command, config server.Config) (err error) {
	if s.console.address == "" {
		for _, name := range []string{"console-host", "console-base-path", "console-schema", "console-registry", "console-registry-ca", "console-registry-cert", "console-registry-key"} {
			if cmd.Flags().Changed(name) {
				return app.UsageErrorf("--%s needs --console HOST:PORT", name)
			}
		}
		return nil
	}
	if tcp, err := net.ResolveTCPAddr("tcp", s.console.address); err == nil { // the console reports the error
		if err := s.test.checkAddress(s.console.address, tcp); err != nil {
			return err
		}
	}
	opts := console.Options{Address: s.console.address, Server: config.Server, Flags: s.console.Flags, Standby: &s.standby.shown}
	opts.Follows = s.standby.on
	opts.Listener.SASL = config.Server.Security.Users != nil
	if i := slices.IndexFunc(config.Listeners, func(l server.Listener) bool { return l.TLSFiles.Cert != "" }); i >= 0 {
		secure := config.Listeners[i]
		opts.Listener.TLSFiles = secure.TLSFiles
		opts.Listener.SASL = opts.Listener.SASL && (secure.SASL || secure.TLSFiles.ClientCA == "")
	}
	for _, l := range config.Listeners {
		opts.Hosts = append(opts.Hosts, l.Advertise)
	}
	s.console.running, err = console.Start(s.app, opts)
	return err
}

// url returns "" without a console.
func (f *consoleFlags) url() string {
	if f.running == nil {
		return ""
	}
	return f.running.URL
}
