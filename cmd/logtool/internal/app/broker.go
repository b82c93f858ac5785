package app

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/internal/cluster/kafka"
)

// Clients is the state of a run for kafka:// arguments: the flags that say how to connect, and the open
// connections. Package brokerclient makes the connections.
type Clients struct {
	ClientConfig, PasswordFile string
	// Security holds the flags. They override ClientConfig.
	Security kafka.Security
	// Timeout is 0 unless the flag was given.
	Timeout time.Duration
	// Patience is the kafka.Options.Patience of new connections.
	Patience time.Duration

	// Connected and Dialers are indexed by the URL of a cluster. A cluster with a dialer is a server on
	// this machine, to which the flags do not apply.
	Connected map[string]*kafka.Client
	Dialers   map[string]kafka.DialFunc
}

// ClientFlags are the names of the global flags that apply only to a broker.
var ClientFlags = []string{"client-config", "tls", "tls-ca", "client-cert", "client-key", "user", "password-file", "mechanism", "timeout"}

func (c *Clients) addFlags(root *cobra.Command, flags *pflag.FlagSet) {
	flags.StringVar(&c.ClientConfig, "client-config", "", "for kafka://: read TLS and SASL settings from the properties `FILE` of a Java or librdkafka client")
	flags.BoolVar(&c.Security.TLS, "tls", false, "for kafka://: use TLS; --tls-ca and --client-cert imply it")
	flags.StringVar(&c.Security.CA.Path, "tls-ca", "", "for kafka://: trust the authorities in this PEM `FILE`, not those of the system")
	flags.StringVar(&c.Security.Cert.Path, "client-cert", "", "for kafka://: the client's certificate, a PEM `FILE`")
	flags.StringVar(&c.Security.Key.Path, "client-key", "", "for kafka://: its private key, a PEM `FILE` (default: --client-cert)")
	flags.StringVar(&c.Security.User, "user", "", "for kafka://: log in as this `USER`")
	flags.StringVar(&c.PasswordFile, "password-file", "", "for kafka://: read the password from `FILE` (default: $"+kafka.PasswordVariable+")")
	flags.StringVar(&c.Security.Mechanism, "mechanism", "", "for kafka://: the SASL mechanism's `NAME`: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or AWS_MSK_IAM (default: the first of those three that is offered; PLAIN only with TLS)")
	flags.Var((*AgeFlag)(&c.Timeout), "timeout", "for kafka://: give up after this time without an answer (default: 10s to connect, then 30s)")
	CompleteFlag(root, "mechanism", kafka.ScramSHA512, kafka.ScramSHA256, kafka.Plain, kafka.MSKIAM)
	CompleteFlag(root, "user")
	CompleteFlag(root, "timeout")
}

// Context returns the context of the run, for code that resolves arguments.
func (a *App) Context() context.Context { return a.ctx }
