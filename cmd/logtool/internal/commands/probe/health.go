// Package probe has the command health, which checks a running server.
package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/operate/monitor"
)

const healthTimeout = 5 * time.Second

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command { return []*cobra.Command{newHealthCommand(a)} }

func newHealthCommand(a *app.App) *cobra.Command {
	return preflight.ReachesBrokers(&cobra.Command{
		Use:   "health DIR|URL",
		Short: "ask a running server whether it is healthy",
		Long: `Ask a running server whether it is healthy. Print "ok", or each reason why it is not.

DIR is a log directory that logtool serve holds, or a Go program that takes commands.
http://HOST:PORT is the --metrics address of logtool serve. Both report every cause, such as
a full disk, a damaged segment or a failing backup. With --standby the address also has the role.
Warnings, such as a group that retention has overtaken, do not change the exit status.

kafka://HOST:PORT works with any broker, but checks only what a client can see: the login
succeeds, each broker answers at its advertised address, and each partition has a leader.

A server that does not answer within --timeout, here 5s by default, is unhealthy.`,
		Example:           "  logtool health data\n  logtool health http://127.0.0.1:9404\n  logtool health kafka://localhost:9092",
		GroupID:           app.GroupCheck,
		Args:              app.OneArg("DIR or URL"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 healthy, 1 unhealthy or unreachable, 2 usage."),
		RunE:              func(cmd *cobra.Command, args []string) error { return checkHealth(cmd.Context(), a, args[0]) },
	})
}

func checkHealth(ctx context.Context, a *app.App, target string) error {
	a.Timeout = cmp.Or(a.Timeout, healthTimeout)
	var role string
	var reasons, warnings []string
	var err error
	if kafka.IsURL(target) {
		reasons, err = askBroker(ctx, a, target)
	} else if info, absent := a.FS.Stat(target); absent == nil && info.IsDir() {
		reasons, err = askHolder(ctx, a, target, &warnings)
	} else {
		reasons, err = askMonitor(ctx, a, target, &role, &warnings)
	}
	switch {
	case errors.Is(err, app.ErrUsage) || ctx.Err() != nil:
		return cmp.Or(app.Interrupted(ctx), err)
	case err != nil:
		reasons = []string{err.Error()}
	}
	for _, warning := range warnings {
		a.Warnf("%s", warning)
	}
	out := a.Out
	if role != "" && !out.JSON() {
		_ = out.Linef("role: %s", role) // the next line fails too
	}
	switch {
	case out.JSON():
		object := out.Object("health").Bool("healthy", len(reasons) == 0).Value("reasons", append([]string{}, reasons...))
		if role != "" {
			object = object.Value("role", role)
		}
		if len(warnings) > 0 {
			object = object.Value("warnings", warnings)
		}
		err = out.Emit(object)
	case len(reasons) == 0:
		err = out.Linef("%s", out.Paint(app.Good, "ok"))
	default:
		for _, reason := range reasons {
			err = out.Linef("%s %s", out.Paint(app.Bad, "unhealthy:"), reason)
		}
	}
	if len(reasons) > 0 { // also if the output is a closed pipe
		return app.Silent(errors.New("unhealthy"))
	}
	return err
}

// askHolder asks the server or program that holds a directory.
func askHolder(ctx context.Context, a *app.App, dir string, warnings *[]string) (reasons []string, err error) {
	holder, err := control.Find(dir)
	if holder == nil {
		return nil, cmp.Or(err, fmt.Errorf("no server or program answers in %s; %s", dir, app.ListenAdvice))
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	h, err := holder.Health(ctx)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("%s: no answer within %v", dir, a.Timeout)
	}
	for _, p := range h.Problems {
		reasons = append(reasons, p.Text)
	}
	for _, p := range h.Warnings {
		*warnings = append(*warnings, p.Text)
	}
	return reasons, err
}

func askBroker(ctx context.Context, a *app.App, target string) (reasons []string, err error) {
	c, err := brokerclient.ConnectWhole(a, target)
	if err != nil {
		return nil, err
	}
	problems, err := c.Problems(ctx)
	for _, problem := range problems {
		reasons = append(reasons, problem.Error())
	}
	return reasons, err
}

// askMonitor asks /healthz, unless the URL has another path. It uses no proxy and follows no redirect,
// because the answer must be that of this server. It sets role and warnings if the server has them.
func askMonitor(ctx context.Context, a *app.App, target string, role *string, warnings *[]string) (reasons []string, err error) {
	u, err := url.Parse(target)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, app.UsageErrorf("want a log directory, http://HOST:PORT of --metrics, or kafka://HOST:PORT")
	}
	if u.Path == "" || u.Path == "/" || u.Path == "/metrics" { // logtool serve prints the last
		u.Path = "/healthz"
	}
	if u.Path == "/healthz" && u.RawQuery == "" {
		u.RawQuery = "verbose"
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, app.UsageErrorf("%w", err)
	}
	var body []byte
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err == nil {
		defer resp.Body.Close()
		*role = resp.Header.Get(monitor.RoleHeader)
		body, err = io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	}
	parts := strings.Split(strings.TrimSpace(string(body)), "\n"+monitor.WarningPrefix)
	text := parts[0]
	*warnings = parts[1:]
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%s: no answer within %v", u.Host, a.Timeout)
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%s closed the connection; if this is the port for Kafka clients, pass kafka://%[1]s", u.Host)
	case err != nil:
		return nil, fmt.Errorf("cannot ask %s: %w", u.Host, err)
	case resp.StatusCode == http.StatusOK && text == "ok":
		return nil, nil
	case resp.StatusCode == http.StatusServiceUnavailable && text != "":
		return strings.Split(text, "\n"), nil
	}
	return nil, fmt.Errorf("%s%s is not the health check of logtool serve: it answers %s, %.100q", u.Host, u.Path, resp.Status, text)
}
