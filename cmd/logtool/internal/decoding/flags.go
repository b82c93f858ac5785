package decoding

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/textfile"
)

// PasswordVariable has the password for the user in the URL of a registry.
const PasswordVariable = "LOGTOOL_REGISTRY_PASSWORD"

// Flags say where schemas are.
type Flags struct {
	files                   []string
	registry, ca, cert, key string
	context                 string
	prefix                  string
	set                     *pflag.FlagSet
}

// Add adds --registry and the flags that go with it, each with the prefix before its name.
func (f *Flags) Add(flags *pflag.FlagSet, prefix string) {
	f.prefix, f.set = prefix, flags
	flags.StringVar(&f.registry, prefix+"registry", "", "take schemas from the registry at this `URL`, from the log at this path, or none (default: the topic "+schema.Topic+")")
	flags.StringVar(&f.context, prefix+"registry-context", "",
		"for the registry: the `CONTEXT` of ids and subjects, such as .eu, or . for the default one")
	flags.StringVar(&f.ca, prefix+"registry-ca", "", "for the registry: trust the authorities in this PEM `FILE`, not those of the system")
	flags.StringVar(&f.cert, prefix+"registry-cert", "", "for the registry: the client's certificate, a PEM `FILE`")
	flags.StringVar(&f.key, prefix+"registry-key", "", "for the registry: its private key, a PEM `FILE` (default: the certificate's)")
}

// AddFiles adds the flag that names a schema file for each topic. Call Add first.
func (f *Flags) AddFiles() {
	f.set.StringArrayVar(&f.files, f.prefix+"schema", nil, "decode values in the console with an Avro or Protobuf schema: `[TOPIC=]SCHEMA[#MESSAGE]`")
}

// Named reports whether the user has said where the registry is.
func (f *Flags) Named() bool { return f.registry != "" && f.registry != "none" }

// Open reads the files that the flags name. It makes no request.
func (f *Flags) Open(a *app.App) (s *Schemas, err error) {
	s = &Schemas{files: map[string]schema.Decoder{}, topics: map[string]*replayed{}}
	for _, arg := range f.files {
		topic, file, found := strings.Cut(arg, "=")
		if !found || layout.CheckTopic(topic) != nil {
			topic, file = "", arg
		}
		file, message, _ := strings.Cut(file, "#")
		s.files[topic], err = schema.Load(file, message)
		if err != nil {
			return nil, app.UsageErrorf("--%sschema: %w", f.prefix, err)
		}
	}
	if f.context != "" {
		s.context = "." + strings.TrimPrefix(strings.Trim(f.context, ":"), ".")
	}
	switch name := "--" + f.prefix + "registry"; {
	case f.ca+f.cert+f.key != "" && !strings.HasPrefix(f.registry, "https://"):
		return nil, app.UsageErrorf("%s-ca, -cert and -key need %[1]s https://HOST:PORT", name)
	case strings.ContainsAny(s.context, ":/#@ "):
		return nil, app.UsageErrorf("%s-context %.100q: want the name of a context, such as .eu", name, f.context)
	case f.registry == "" && f.set != nil && f.set.Changed(f.prefix+"registry"):
		return nil, app.UsageErrorf("%s is empty", name)
	case !f.Named():
		s.none = f.registry == "none"
	case strings.Contains(f.registry, "://"):
		s.remote, err = f.connect(a)
		if err != nil {
			return nil, app.UsageErrorf("%s: %w", name, err)
		}
	default:
		if info, err := a.FS.Stat(f.registry); err != nil || !info.IsDir() || logdir.At(a, f.registry) != nil {
			// The message omits the argument: it may have a password.
			return nil, app.UsageErrorf("%s: want http://HOST:PORT, https://HOST:PORT, a partition's directory such as data/%s-0, or none", name, schema.Topic)
		}
		s.path = f.registry
	}
	return s, nil
}

func (f *Flags) connect(a *app.App) (*schema.Registry, error) {
	u, err := url.Parse(f.registry)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Contains(u.Host, ",") ||
		u.RawQuery != "" || u.Fragment != "" || strings.Contains(u.Path, "@") {
		return nil, app.UsageErrorf("want one URL, as in https://USER@HOST:PORT, with the password in $%s", PasswordVariable)
	}
	if _, given := u.User.Password(); u.User != nil && !given {
		if a.Getenv(PasswordVariable) == "" {
			return nil, app.UsageErrorf("the URL has a user, but $%s is not set", PasswordVariable)
		}
		u.User = url.UserPassword(u.User.Username(), a.Getenv(PasswordVariable))
	}
	config := &tls.Config{}
	if f.ca != "" {
		pem, err := readPEM(f.ca)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, app.UsageErrorf("%s has no certificate in PEM", f.ca)
		}
	}
	if f.cert+f.key != "" {
		cert, certErr := readPEM(cmp.Or(f.cert, f.key))
		key, keyErr := readPEM(cmp.Or(f.key, f.cert))
		pair, err := tls.X509KeyPair(cert, key)
		if err = cmp.Or(certErr, keyErr, err); err != nil {
			return nil, app.UsageErrorf("the client's certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return schema.Connect(*u, config)
}

// readPEM also reads a pipe, as from a shell's <(command).
func readPEM(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Decode(data, textfile.Keep)
	if err != nil {
		return nil, app.UsageErrorf("%s: %v", path, err)
	}
	return text, nil
}
