package serve

import (
	"log/slog"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/server"
)

// forwardFlags are the flags for forwarding to a cluster.
type forwardFlags struct {
	url      string
	noGroups bool
	forward.Options
}

func (f *forwardFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.url, "forward", "", "copy topics and groups continuously to the cluster at this kafka:// `URL`")
	flags.StringVar(&f.Name, "forward-name", "", "this server's `NAME` among those that forward to the cluster")
	flags.StringSliceVar(&f.Topics, "forward-topic", nil, "forward only this `TOPIC`, or those that match a glob")
	flags.Var((*app.SizeFlag)(&f.HoldBytes), "forward-hold", "what retention keeps of each partition until it is forwarded (default 1GiB)")
	flags.Var((*app.SizeFlag)(&f.BytesPerSecond), "forward-rate", "forward at most this much in a second")
	flags.BoolVar(&f.Merge, "forward-merge", false, "forward also to partitions that already have records")
	flags.StringSliceVar(&f.Force, "forward-force", nil, "continue this `TOPIC` after lost records, or after it was re-created")
	flags.BoolVar(&f.noGroups, "forward-no-groups", false, "do not forward the offsets of groups")
}

// clusterOf returns the URL of the cluster to which a topic is forwarded, or "".
func (f *forwardFlags) clusterOf(topic string) string {
	url, err := kafka.ParseURL(f.url)
	if err != nil || !mirror.Patterns(f.Topics).Select(topic) {
		return ""
	}
	return url.Cluster()
}

// checkForwarding checks the flags before the server changes anything.
func (s *serve) checkForwarding(cmd *cobra.Command) (err error) {
	f, flags := &s.forward, cmd.Flags()
	flags.Visit(func(flag *pflag.Flag) {
		switch {
		case !strings.HasPrefix(flag.Name, "forward"):
		case !flags.Changed("forward"):
			err = app.UsageErrorf("--%s needs --forward URL", flag.Name)
		case strings.TrimSpace(flag.Value.String()) == "" || flag.Value.String() == "[]": // as from an unset shell variable
			err = app.UsageErrorf("--%s is empty", flag.Name)
		}
	})
	if err != nil || f.url == "" {
		return err
	}
	f.Security, err = brokerclient.Security(s.app)
	if err != nil {
		return err
	}
	f.Timeout = s.app.Timeout
	if err := f.Check(f.url); err != nil {
		return app.UsageErrorf("--forward: %w", err)
	}
	return nil
}

// startForwarding returns nil without --forward.
func (s *serve) startForwarding(dir *seglog.Dir, srv *server.Server, log *slog.Logger) (*forward.Forwarder, error) {
	if s.forward.url == "" {
		return nil, nil
	}
	opts := s.forward.Options
	opts.Logger = log
	if !s.forward.noGroups {
		opts.Groups, opts.Shares = srv.Groups(), srv.Shares()
	}
	return forward.Start(dir, s.forward.url, opts)
}
