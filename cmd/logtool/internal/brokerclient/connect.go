// Package brokerclient connects to the cluster of a kafka:// argument, with the TLS and SASL settings of the run.
package brokerclient

import (
	"cmp"
	"errors"
	"net"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// Through returns the URL of a server whose connections dial opens. name is the URL's host.
func Through(a *app.App, name string, dial kafka.DialFunc) string {
	url := "kafka://" + net.JoinHostPort(name, "9092")
	a.Dialers[url] = dial
	return url
}

// Connect connects to the cluster of a kafka:// argument, once in a run. The App closes the connection.
func Connect(a *app.App, arg string) (*kafka.Client, kafka.URL, error) {
	u, err := kafka.ParseURL(arg)
	if err != nil {
		return nil, u, app.UsageErrorf("%w", err)
	}
	if c := a.Connected[u.Cluster()]; c != nil {
		return c, u, nil
	}
	opts := kafka.Options{Timeout: a.Timeout, Patience: a.Patience, Dial: a.Dialers[u.Cluster()]}
	if opts.Dial != nil {
		opts.Timeout = cmp.Or(opts.Timeout, kafka.MaxTimeout)
	} else {
		opts.Security, err = Security(a)
		if err != nil {
			return nil, u, err
		}
	}
	a.Verbosef("connecting to %s", u.Cluster())
	c, err := kafka.Connect(a.Context(), u, opts)
	if errors.Is(err, kafka.ErrSettings) {
		return nil, u, app.UsageErrorf("%w", err)
	} else if err == nil {
		a.Connected[u.Cluster()] = c
	}
	return c, u, err
}

// ConnectWhole is Connect for a command that works on a whole cluster.
func ConnectWhole(a *app.App, arg string) (*kafka.Client, error) {
	if u, err := kafka.ParseURL(arg); err == nil && u.Topic != "" {
		return nil, app.UsageErrorf("this command takes no topic in the URL: pass %s", u.Cluster())
	}
	c, _, err := Connect(a, arg)
	return c, err
}

// ExplainMissing adds a hint to the error for a topic that a broker or a directory lacks.
func ExplainMissing(err error, where string) error {
	if errors.As(err, new(*kafka.MissingError)) {
		return app.Hint(err, "logtool topics list "+typed.ShellWord(where))
	}
	return err
}
