package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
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
		} else if TakesBrokers(cmd) && isAddress(arg) && !exists(a, arg) {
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

// Partitions returns the partitions that a URL names: all, those of a topic or a glob, or one. As in a
// directory, orders-0 names a partition, unless a topic has that name.
func Partitions(a *app.App, c *kafka.Client, u kafka.URL) (parts []*kafka.Partition, err error) {
	var topics []kafka.Topic
	if u.Topic == "" || strings.ContainsAny(u.Topic, "*?[") {
		topics, err = c.Topics(a.Context())
		topics = slices.DeleteFunc(topics, func(t kafka.Topic) bool {
			return u.Topic != "" && !matchesTopic(u.Topic, t.Name, brokermeta.IsInternal(t.Name))
		})
		if err == nil && len(topics) == 0 && u.Topic != "" {
			err = &kafka.MissingError{Topic: u.Topic, Partition: -1}
		}
	} else {
		topics = make([]kafka.Topic, 1)
		topics[0], err = c.Topic(a.Context(), u.Topic)
		if d, bad := layout.ParseDir(u.Topic); bad == nil && d.State == layout.Live && u.Partition < 0 && errors.As(err, new(*kafka.MissingError)) {
			if t, other := c.Topic(a.Context(), d.Topic); other == nil {
				topics[0], u.Partition, err = t, d.Partition, nil
			}
		}
	}
	if err != nil {
		return nil, ExplainMissing(err, c.URL)
	}
	for _, t := range topics {
		if u.Partition < 0 {
			parts = append(parts, t.Partitions...)
		} else if int(u.Partition) < len(t.Partitions) {
			parts = append(parts, t.Partitions[u.Partition])
		} else {
			return nil, app.Hint(&kafka.MissingError{Topic: t.Name, Partition: u.Partition}, fmt.Sprintf("logtool ls %s/%s", c.URL, t.Name))
		}
	}
	return parts, nil
}

// ExplainMissing adds a hint to the error for a topic that a broker or a directory lacks.
func ExplainMissing(err error, where string) error {
	if errors.As(err, new(*kafka.MissingError)) {
		return app.Hint(err, "logtool topics list "+typed.ShellWord(where))
	}
	return err
}

// addBroker adds the partitions that a kafka:// argument names.
func (s *Selection) addBroker(arg string) error {
	c, u, err := Connect(s.App, arg)
	if err != nil {
		return err
	}
	parts, err := Partitions(s.App, c, u)
	for _, p := range parts {
		s.Logs = append(s.Logs, Target{Dir: layout.Dir{Topic: p.Topic, Partition: p.Number}, Path: p.URL(), Broker: p, Implicit: u.Topic == ""})
	}
	s.wholeBroker = s.wholeBroker || u.Topic == ""
	return err
}

// ByBroker groups those of the logs that are on brokers by their cluster.
func ByBroker(logs []Target) map[*kafka.Client][]*kafka.Partition {
	parts := map[*kafka.Client][]*kafka.Partition{}
	for _, t := range logs {
		if p := t.Broker; p != nil {
			parts[p.Client] = append(parts[p.Client], p)
		}
	}
	return parts
}

// CheckTopics sets the Err of those partitions on brokers whose topics were deleted, even if they were created again.
func CheckTopics(a *app.App, logs []Target) error {
	for c, parts := range ByBroker(logs) {
		if err := c.CheckTopics(a.Context(), parts); err != nil {
			return err
		}
	}
	return nil
}

// RefreshBrokers reads the offsets of those of the logs that are on brokers, all at once.
func RefreshBrokers(a *app.App, logs []Target) error {
	for c, parts := range ByBroker(logs) {
		if err := c.Refresh(a.Context(), parts); err != nil {
			return err
		}
	}
	return nil
}
