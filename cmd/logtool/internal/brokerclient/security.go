package brokerclient

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/javaprops"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/textfile"
)

// ConfigVariable is the environment variable that gives --client-config its default.
const ConfigVariable = "LOGTOOL_CLIENT_CONFIG"

// clientFile is a client's properties file.
type clientFile struct {
	path  string
	lines map[string]int // by key
}

func (f *clientFile) read(a *app.App) (s kafka.Security, err error) {
	text, err := readSmall(f.path, func(data []byte) ([]byte, error) {
		text, err := textfile.Decode(data, textfile.Keep)
		return text, cmp.Or(err, javaprops.CheckWideKeys(data))
	})
	if err != nil {
		return s, err
	}
	props, lines, ok := kafka.LibrdkafkaProperties(text)
	if !ok {
		if text, err = javaprops.ForJava(text); err == nil {
			props, err = checkpoint.ParseProperties(text)
		}
		lines = checkpoint.LinesOfProperties(text)
	}
	f.lines = lines
	if bad := (*checkpoint.CorruptError)(nil); errors.As(err, &bad) { // its text may have the password
		return s, app.UsageErrorf("%s: line %d: want %s", f.path, bad.Line, bad.Expected)
	} else if err != nil {
		return s, app.UsageErrorf("%s: %v", f.path, err)
	}
	if s, err = kafka.SecurityOf(props); err != nil {
		return s, f.locate(err)
	}
	for _, key := range slices.Sorted(maps.Keys(props)) {
		if strings.HasPrefix(strings.ToLower(key), "security") && key != "security.providers" && props["security.protocol"] == "" && key != "security.protocol" {
			return s, app.UsageErrorf("%s: line %d: unknown key %.100q, want security.protocol", f.path, lines[key], key)
		}
	}
	if !s.TLS && !s.SASL && a.Security == (kafka.Security{}) && (s != kafka.Security{} || props["sasl.jaas.config"] != "") {
		a.Warnf("%s: without security.protocol=SSL, SASL_SSL or SASL_PLAINTEXT, its TLS and SASL settings have no effect", f.path)
	}
	if s.Unsupported != "" {
		a.WarnOnce("%s: these login options are not supported, and have no effect: %.300s", f.path, s.Unsupported)
	}
	return s, nil
}

// locate makes err a usage error. It adds the file and the line if the cause is a value in the file.
func (f *clientFile) locate(err error) error {
	if setting := (*kafka.SettingError)(nil); errors.As(err, &setting) {
		for _, key := range setting.Keys {
			if line := f.lines[key]; line > 0 {
				return app.UsageErrorf("%s: line %d: %w", f.path, line, err)
			}
		}
	}
	return app.UsageErrorf("%w", err)
}

// overridden forgets the lines of the keys with these prefixes, if a flag has a value.
func (f *clientFile) overridden(flag string, prefixes ...string) {
	for _, prefix := range prefixes {
		maps.DeleteFunc(f.lines, func(key string, _ int) bool { return flag != "" && strings.HasPrefix(key, prefix) })
	}
}

// complete adds the AWS credentials if the mechanism needs them, and checks the settings.
func (f *clientFile) complete(a *app.App, s kafka.Security) (_ kafka.Security, err error) {
	if s.SASL && s.Mechanism == kafka.MSKIAM {
		s.AWS, err = stores.AWSCredentials(a.Context(), s.AWSProfile)
		if err != nil {
			return s, f.locate(&kafka.SettingError{Keys: []string{"sasl.jaas.config"}, Err: err})
		}
	}
	if err := (&kafka.Options{Security: s}).Check(); err != nil {
		return s, f.locate(err)
	}
	return s, nil
}

// SecurityIn reads the TLS and SASL settings in a client's properties file.
func SecurityIn(a *app.App, path string) (kafka.Security, error) {
	file := &clientFile{path: path}
	s, err := file.read(a)
	if err != nil {
		return s, err
	}
	return file.complete(a, s)
}

// Security combines the file of --client-config with the flags, which override it.
func Security(a *app.App) (s kafka.Security, err error) {
	file := &clientFile{path: cmp.Or(a.ClientConfig, a.Getenv(ConfigVariable))}
	if file.path != "" {
		if s, err = file.read(a); err != nil {
			return s, err
		}
	}
	flags := a.Security
	file.overridden(flags.CA.Path, "ssl.truststore.", "ssl.ca.")
	file.overridden(flags.Cert.Path+flags.Key.Path, "ssl.keystore.", "ssl.certificate.", "ssl.key.")
	file.overridden(flags.Mechanism, "sasl.mechanism")
	s.TLS = s.TLS || flags.TLS || flags.CA.Path != "" || flags.Cert.Path != "" || flags.Key.Path != ""
	s.SASL = s.SASL || flags.User != "" || flags.Mechanism != "" || a.PasswordFile != ""
	if flags.CA.Path != "" {
		s.CA, s.AnyCertificate = flags.CA, false
	}
	if flags.Cert.Path != "" {
		s.Cert, s.Key = flags.Cert, flags.Key
	}
	if flags.User != "" && s.User != "" && flags.User != s.User {
		s.Password = "" // it is another user's
	}
	s.Key, s.User, s.Mechanism = cmp.Or(flags.Key, s.Key), cmp.Or(flags.User, s.User), cmp.Or(strings.ToUpper(flags.Mechanism), s.Mechanism)
	s.Password = cmp.Or(s.Password, a.Getenv(kafka.PasswordVariable))
	if a.PasswordFile != "" {
		text, err := readSmall(a.PasswordFile, func(data []byte) ([]byte, error) { return textfile.Decode(data, textfile.Refuse) })
		if err != nil {
			return s, err
		}
		line, _, _ := strings.Cut(string(text), "\n")
		s.Password = strings.TrimSuffix(line, "\r")
		if s.Password == "" {
			return s, app.UsageErrorf("the first line of %s is empty, want the password", a.PasswordFile)
		}
	}
	return file.complete(a, s)
}

// readSmall reads a file of settings. It may be a pipe, as from a shell's <(command).
func readSmall(path string, decode func([]byte) ([]byte, error)) ([]byte, error) {
	const limit = 1 << 20
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if len(data) > limit {
		return nil, app.UsageErrorf("%s is larger than %s", path, app.SizeText(limit))
	}
	text, err := decode(data)
	if err != nil {
		return nil, app.UsageErrorf("%s: %v", path, err)
	}
	return text, nil
}
