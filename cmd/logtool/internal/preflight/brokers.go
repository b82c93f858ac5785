package preflight

import (
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// BrokerHelp is the paragraph of the help that explains kafka:// arguments.
const BrokerHelp = `cat, append, ls, offsets, transactions, topics and console also work on a running broker,
seglog's or Kafka's: kafka://HOST:PORT, kafka://HOST:PORT/orders, kafka://HOST:PORT/orders/0.`

const reachesBrokersKey = "reaches-brokers"

// ReachesBrokers marks a command that takes a kafka:// URL in place of a directory. fileFlags are those of
// its flags that need files.
func ReachesBrokers(cmd *cobra.Command, fileFlags ...string) *cobra.Command {
	cmd.Annotations[reachesBrokersKey] = strings.Join(append(fileFlags, "metadata-dir", "remote", "all-replicas-stopped"), " ")
	return cmd
}

// TakesBrokers reports whether ReachesBrokers has marked a command.
func TakesBrokers(cmd *cobra.Command) bool { return cmd.Annotations[reachesBrokersKey] != "" }

// checkBrokers refuses kafka:// arguments, and flags for them, where they do not apply. It also refuses
// the flags that need files if all logs are on brokers.
func checkBrokers(a *app.App, cmd *cobra.Command, args []string) error {
	var logs, brokers int
	names := strings.Fields(cmd.Use)[1:]
	for i, arg := range args {
		if len(names) == 0 {
			break
		}
		if name := names[min(i, len(names)-1)]; !logsName.MatchString(name) && !strings.Contains(name, "URL") && name != "FROM" && name != "TO" {
			continue
		}
		if logs++; kafka.IsURL(arg) {
			brokers++
		} else if TakesBrokers(cmd) && isAddress(arg) && !ondisk.Exists(a, arg) {
			return app.Hint(app.UsageErrorf("%s is not a directory", arg), "kafka://"+arg+" for a broker, or ./"+arg+" for a new directory")
		}
	}
	name := strings.TrimPrefix(cmd.CommandPath(), "logtool ")
	if brokers > 0 && !TakesBrokers(cmd) {
		return app.Hint(app.UsageErrorf("%s needs files, and cannot work on a broker", name),
			"the broker's log directory; cat, append, ls, offsets, transactions, topics, copy and health take kafka://")
	}
	for _, flag := range app.ClientFlags {
		switch f := cmd.Root().PersistentFlags().Lookup(flag); {
		case !f.Changed || flag == "timeout" && TakesBrokers(cmd):
		case brokers == 0 && !cmd.Flags().Changed("forward"):
			return app.UsageErrorf("--%s applies only to a kafka:// URL", flag)
		case strings.TrimSpace(f.Value.String()) == "": // an unset shell variable must not disable TLS or the login
			return app.UsageErrorf("--%s is empty", flag)
		}
	}
	for flag := range strings.FieldsSeq(cmd.Annotations[reachesBrokersKey]) {
		if brokers > 0 && brokers == logs && cmd.Flags().Changed(flag) {
			return app.UsageErrorf("--%s needs files, and does not apply to a broker", flag)
		}
	}
	if a.Timeout > kafka.MaxTimeout {
		return app.UsageErrorf("--timeout is %v, want at most %v", a.Timeout, kafka.MaxTimeout)
	}
	return nil
}

// isAddress reports whether an argument begins with HOST:PORT.
func isAddress(arg string) bool {
	first, _, _ := strings.Cut(arg, "/")
	host, port, err := net.SplitHostPort(first)
	n, _ := strconv.ParseUint(port, 10, 16)
	return err == nil && len(host) > 1 && n > 999
}
