// Package handover has the command handover, which makes a log directory one that Apache Kafka starts on.
package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/javaprops"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

type handover struct {
	safety.Guard
	app *app.App

	listen, advertise, set  []string
	controller, interBroker string
	configFile, users       string
	tls                     server.TLSFiles
	withoutUsers            bool

	path   string            // as the user wrote it
	home   *logdir.Dir       // as it was before the command
	given  map[string]string // the server's settings, from the flags
	config server.Config     // of given
	served served
}

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	h := handover{app: a}
	cmd := &cobra.Command{
		Use:   "handover DIR",
		Short: "make a log directory one that Apache Kafka starts on",
		Long: `Write Kafka's metadata into a closed log directory, and print the server.properties with which
Apache Kafka 4 starts on it, as a cluster of one node that can grow.
Topics keep their ids, offsets and settings. Groups, producers and open transactions go on.
A segment is rewritten only to cover a gap at the log end, or one that an erasure has left.

Each topic gets the retention that the directory records for it, and otherwise keeps its
records for ever. Values that Kafka refuses are adjusted. Both are reported on stderr.

Pass the --config, --set, --users and --tls flags with which you ran "logtool serve": the
directory does not store them. Passwords, ACLs and quotas come from --users. With --users
or TLS the output contains secrets.

Kafka needs two more ports, by default those after the first --listen. Other nodes of the
cluster must be able to reach them.

Until Kafka has started on DIR, you can run the command again, also after a crash.`,
		Example: "  logtool handover data --listen 127.0.0.1:9092 --dry-run\n" +
			"  logtool handover data --listen kafka1:9092 --users users.json --tls-cert cert.pem --yes > server.properties",
		GroupID:           app.GroupChange,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not write, or refused, 2 usage, 3 a log is damaged, 5 locked by another process."),
		RunE:              func(cmd *cobra.Command, args []string) error { return h.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&h.listen, "listen", nil, "where Kafka listens for clients, as `HOST:PORT`")
	flags.StringSliceVar(&h.advertise, "advertise", nil, "advertise `HOST:PORT` to a listener's clients")
	flags.StringVar(&h.controller, "controller", "", "the `HOST:PORT` of Kafka's controller (default: the next port)")
	flags.StringVar(&h.interBroker, "inter-broker", "", "the `HOST:PORT` for other brokers (default: the port after that)")
	flags.StringVar(&h.configFile, "config", "", "read the server's broker settings from `FILE`")
	flags.StringArrayVar(&h.set, "set", nil, "a broker setting as `KEY=VALUE`; overrides --config")
	flags.StringVar(&h.users, "users", "", "hand over the passwords, ACLs and quotas in `FILE`")
	flags.StringVar(&h.tls.Cert, "tls-cert", "", "the server's certificate and chain, a PEM `FILE`")
	flags.StringVar(&h.tls.Key, "tls-key", "", "the server's private key, a PEM `FILE`")
	flags.StringVar(&h.tls.ClientCA, "tls-client-ca", "", "require client certificates signed by a CA in `FILE`")
	flags.BoolVar(&h.withoutUsers, "without-users", false, "hand over a DIR without the --users or --tls-client-ca it has had")
	h.AddConfirmFlags(cmd, safety.YesAsks)
	h.AddForceFlag(cmd)
	return []*cobra.Command{cmd}
}

func (h *handover) run(cmd *cobra.Command, path string) error {
	h.path = path
	if err := h.configure(cmd); err != nil {
		return err
	}
	network, err := h.planNetwork()
	if err != nil {
		return err
	}
	p, err := h.preview(cmd.Context(), network)
	if err != nil {
		return err
	}
	if err := h.report(p); err != nil {
		return err
	}
	if !h.DryRun {
		if p, err = h.confirmAndApply(cmd.Context(), p); err != nil {
			return err
		}
	}
	return h.print(p)
}

// configure reads the flags that describe the server, as "logtool serve" does.
func (h *handover) configure(cmd *cobra.Command) (err error) {
	h.given = map[string]string{}
	if h.configFile != "" {
		text, err := vfs.ReadFile(h.app.FS, h.configFile, 1<<20)
		if err != nil {
			return err
		}
		h.given, err = javaprops.Parse(text)
		if err != nil {
			return app.UsageErrorf("%s: %v", h.configFile, err)
		}
	}
	for _, setting := range h.set {
		key, value, ok := strings.Cut(setting, "=")
		if !ok {
			return app.UsageErrorf("--set %q, want KEY=VALUE", setting)
		}
		h.given[key] = value
	}
	for flag, key := range map[string]string{
		"users": "seglog.users.file", "tls-cert": "ssl.keystore.location", "tls-key": "seglog.ssl.key.location", "tls-client-ca": "ssl.truststore.location",
	} {
		if f := cmd.Flag(flag); f.Changed && strings.TrimSpace(f.Value.String()) == "" {
			return app.UsageErrorf("--%s is empty, want a file", flag)
		} else if f.Changed {
			h.given[key] = f.Value.String()
		}
	}
	if h.tls.ClientCA != "" && h.given["ssl.client.auth"] != "requested" {
		h.given["ssl.client.auth"] = "required"
	}
	delete(h.given, "log.dirs")
	delete(h.given, "log.dir")
	if len(h.listen) > 0 {
		delete(h.given, "listeners")
		delete(h.given, "advertised.listeners")
	}
	h.config, err = server.ConfigFromProperties(h.given)
	if err != nil {
		return app.UsageErrorf("%v", err)
	}
	for _, e := range h.config.Ignored {
		delete(h.given, e.Key)
		h.app.Warnf("%s had no effect in seglog, and is omitted", e.Key)
	}
	return nil
}

func (h *handover) confirmAndApply(ctx context.Context, previewed *plan) (*plan, error) {
	if !h.Yes {
		if err := h.app.Confirm(ctx, fmt.Sprintf("hand %s over to Kafka?", h.path), "nothing was changed"); err != nil {
			return nil, app.Hint(err, "--yes, to hand it over without this question")
		}
	}
	p, err := h.apply(ctx, previewed.network)
	if err != nil {
		return nil, fmt.Errorf("the hand-over of %s is not complete: %w", h.path, err)
	}
	h.warnOfOverflows()
	if !h.app.Quiet {
		h.app.Notef("%s is ready: start Kafka with the printed settings, and do not run kafka-storage format on it", h.path)
	}
	return p, nil
}

// warnOfOverflows names the partitions that Kafka could not recover. It starts on them, because the directory is clean.
func (h *handover) warnOfOverflows() {
	logdir.Forget(h.app) // the directory has become a broker's
	if home := logdir.At(h.app, h.path); home != nil {
		for _, o := range home.Overflows() {
			h.app.Warnf("after a crash, Kafka could not recover %s: %s; try: %s", o.Partition, o.Cause, o.Fix)
		}
	}
}

// report shows on stderr what decides whether Kafka deletes records, and what is adjusted.
func (h *handover) report(p *plan) error {
	if h.app.Quiet {
		return nil
	}
	var errs []error
	for _, t := range p.cluster.Topics {
		if s := t.Settings; !brokermeta.IsInternal(t.Name) {
			_, err := fmt.Fprintf(h.app.StderrAfterOut(), "topic %s: %s, %s=%s, %s=%s, %s=%s\n", t.Name, app.Plural(int64(len(t.Partitions)), "partition", "partitions"),
				policy, s[policy], retentionTime, s[retentionTime], retentionBytes, s[retentionBytes])
			errs = append(errs, err)
		}
	}
	if users := h.config.Server.Security.Users; users != nil {
		_, err := fmt.Fprintf(h.app.StderrAfterOut(), "%s, %s, %s\n", app.Plural(int64(len(users.Policy().Users)), "user", "users"),
			app.Plural(int64(len(p.cluster.ACLs)), "ACL", "ACLs"), app.Plural(int64(len(p.cluster.Quotas)), "quota", "quotas"))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (h *handover) print(p *plan) error {
	out := h.app.Out
	if out.JSON() {
		topics := map[string]any{}
		for _, t := range p.cluster.Topics {
			topics[t.Name] = map[string]any{"partitions": len(t.Partitions), "settings": t.Settings}
		}
		return out.Emit(out.Object("handover").Bool("dry_run", h.DryRun).Bool("refused", h.Refused).Value("properties", p.properties).Value("topics", topics))
	}
	for _, key := range slices.Sorted(maps.Keys(p.properties)) {
		if _, err := fmt.Fprintf(out, "%s=%s\n", key, escape(p.properties[key])); err != nil {
			return err
		}
	}
	return nil
}
