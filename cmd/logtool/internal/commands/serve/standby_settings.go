package serve

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// settings is the configuration of a server with --standby. A takeover is like a start: it uses the files as they
// are then. So the writer ships no file with which a start would fail.
type settings struct {
	*serve
	cmd       *cobra.Command
	args      []string
	current   server.Config
	usersFile string
}

func (s *serve) newSettings(cmd *cobra.Command, args []string, config server.Config) *settings {
	t := &settings{serve: s, cmd: cmd, args: args}
	t.use(config)
	return t
}

func (t *settings) use(config server.Config) {
	t.current = config
	props, _ := t.trial().properties() // configure has succeeded
	t.usersFile = strings.TrimSpace(props["seglog.users.file"])
	if t.usersFile != "" && !isAtTop(config.Path, t.usersFile) {
		t.app.Warnf("%s is not directly in %s, so the other servers do not get its changes", t.usersFile, config.Path)
	}
}

// reload reads the configuration, the users and the certificates again. It runs before the claim.
func (t *settings) reload() error {
	if t.config != "" {
		text, err := os.ReadFile(t.config)
		if err == nil && !bytes.Equal(text, t.configText) {
			err = t.reconfigure()
		}
		if err != nil {
			return err
		}
	}
	if users := t.current.Server.Security.Users; users != nil {
		if _, err := users.Reload(); err != nil {
			return app.UsageErrorf("%v", err)
		}
	}
	for _, l := range t.current.Listeners {
		if _, err := t.checkListener(l, t.current.Server); err != nil {
			return err
		}
	}
	return nil
}

func (t *settings) reconfigure() error {
	config, err := t.configure(t.args)
	if err != nil {
		return err
	}
	if err := t.fitResources(t.cmd, &config); err != nil {
		return err
	}
	config.Path = t.current.Path
	config.Dir.FS = t.current.Dir.FS
	config.Server.Observer = t.current.Server.Observer
	config.Server.Logger.Info("using the changed configuration", "file", t.config)
	t.use(config)
	t.console.running.Close() // it has the old users and certificate
	return t.startConsole(t.cmd, config)
}

// checkFile implements seglog.StandbyOptions.CheckFile.
func (t *settings) checkFile(path string) (err error) {
	is := func(file string) bool {
		return filepath.Base(file) == filepath.Base(path) && isAtTop(filepath.Dir(path), file)
	}
	switch {
	case is(t.usersFile):
		_, err = access.Open(path)
	case is(t.config):
		trial := t.trial()
		var config server.Config
		if config, err = trial.configure(t.args); err == nil {
			err = safety.CheckAccess(safety.AccessOf(t.current), config, t.without.users)
		}
		if text := trial.configText; err == nil && len(text) > 0 && len(bytes.Trim(text, "\x00")) == 0 {
			err = fmt.Errorf("%s has only zeros", path)
		}
	}
	return err
}

// trial returns a server with the same flags, which reads its configuration without any output.
func (t *settings) trial() *serve {
	quiet := &app.App{Env: t.app.Env, Quiet: true}
	quiet.Stderr = io.Discard
	return &serve{
		app: quiet, listen: t.listen, advertise: t.advertise, set: t.set, config: t.config, sync: t.sync,
		network: t.network, unencrypted: t.unencrypted, users: t.users, tls: t.tls, remote: t.remote,
		env: t.env, ignoreUnknown: t.ignoreUnknown,
	}
}
