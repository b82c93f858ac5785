package serve

import (
	"errors"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/javaprops"
	"github.com/seglog/seglog/internal/engine/properties"
)

// This file turns environment variables into settings, by the rules of the apache/kafka image.
// Any variable may hold a secret, so messages show only the values of settings that the server applies.

const (
	variablePrefix = "KAFKA_"
	// secretsDir is where the image looks for the files that KAFKA_SSL_*_FILENAME name.
	secretsDir = "/etc/kafka/secrets/"

	networkKey     = "seglog.allow.unauthenticated.network"
	unencryptedKey = "seglog.allow.unencrypted.network"
	usersKey       = "seglog.users.file"
)

// keyOf returns the setting that a variable stands for.
func keyOf(variable string) string {
	return strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(strings.ToLower(strings.TrimPrefix(variable, variablePrefix)))
}

// variableOf is the inverse of keyOf.
func variableOf(key string) string {
	return variablePrefix + strings.NewReplacer("-", "___", "_", "__", ".", "_").Replace(strings.ToUpper(key))
}

// variables are the settings that the environment gives.
type variables struct {
	values map[string]string // by key
	names  map[string]string // of the variable that gave each key
	unused []string          // names of variables without effect
}

// readVariables takes NAME=VALUE pairs.
func readVariables(environ []string) (*variables, error) {
	v := &variables{values: map[string]string{}, names: map[string]string{}}
	var errs []error
	for _, pair := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(pair, "=")
		name = cleanName(name)
		key := keyOf(name)
		switch {
		case !isBrokerVariable(name):
			if meant := strings.ToUpper(strings.TrimLeft(name, "-\"' ")); isBrokerVariable(meant) && hasEffect(keyOf(meant)) {
				v.unused = append(v.unused, name)
			}
		case v.values[key] != "": // CLUSTER_ID comes before KAFKA_CLUSTER_ID
			v.unused = append(v.unused, name)
		default:
			errs = append(errs, v.add(name, key, value))
		}
	}
	for _, store := range []string{"ssl.keystore", "ssl.truststore"} {
		if file := v.values[store+".filename"]; file != "" {
			name := v.names[store+".filename"]
			v.take(store + ".filename")
			v.drop(store + ".location")
			v.values[store+".location"], v.names[store+".location"] = secretsDir+file, name
		}
	}
	if advertised := v.values["advertised.listeners"]; advertised != "" && v.values["listeners"] == "" {
		v.values["listeners"] = advertisedHost.ReplaceAllString(advertised, "://0.0.0.0:")
		v.names["listeners"] = v.names["advertised.listeners"]
	}
	return v, errors.Join(errs...)
}

var (
	advertisedHost = regexp.MustCompile(`://(\[[^]]*\]|[^:,]*):`)
	continuation   = regexp.MustCompile(`\\[ \t]*\r?\n[ \t]*`)
)

func (v *variables) add(name, key, value string) error {
	// The image writes the variables into a properties file, where a backslash continues a line.
	value = strings.TrimSpace(continuation.ReplaceAllString(value, ""))
	if strings.HasPrefix(value, "#") && comment.MatchString(value) && !isPath(key) { // it is not an empty policy
		return nil
	}
	value, err := unquote(name, key, value)
	if err != nil && isApplied(key) {
		return err
	}
	setting, valid := properties.OfBrokers().Get(key), false
	if setting != nil {
		_, valid = setting.Check(value)
	}
	switch {
	case key == usersKey && value == "":
		return app.UsageErrorf("%s is empty, want a file", name)
	case value == "" && key != "log.cleanup.policy": // Compose leaves an undefined ${NAME} empty; an empty policy keeps all records
		return nil
	case strings.HasSuffix(key, ".location") && strings.Contains(value, "-----BEGIN"):
		return app.UsageErrorf("%s has the content of a PEM file, want its path", name)
	case strings.HasSuffix(key, jaasKey): // other values keep their backslashes, for the paths of Windows
		parsed, err := javaprops.Parse([]byte("value=" + strings.NewReplacer("\r", " ", "\n", " ").Replace(value)))
		if err != nil {
			return app.UsageErrorf("%s has an invalid escape after a backslash", name)
		}
		value = parsed["value"]
	case setting != nil && setting.Inert != "":
		v.unused = append(v.unused, name)
		if !valid {
			return nil
		}
	}
	v.values[key], v.names[key] = value, name
	return nil
}

// take forgets a setting whose variable has had its effect in another way.
func (v *variables) take(key string) {
	delete(v.values, key)
	delete(v.names, key)
}

// drop forgets a setting, and lists its variable, if there is one, as without effect.
func (v *variables) drop(key string) {
	if name := v.names[key]; name != "" {
		v.unused = append(v.unused, name)
	}
	v.take(key)
}

// addVariables adds the settings of the environment to props, if --env is given.
func (s *serve) addVariables(props map[string]string) (err error) {
	var environ []string
	if s.env {
		environ = s.app.Environ()
	}
	s.variables, err = readVariables(environ)
	if err != nil {
		return err
	}
	s.console.takeVariables(s.variables)
	err = s.parseStartTopics()
	maps.Copy(props, s.variables.values)
	return err
}

// reportVariables lists the variables without effect in one line. It returns the ignored settings
// that came from elsewhere.
func (s *serve) reportVariables(ignored []seglog.UnknownPropertyError) (others []seglog.UnknownPropertyError) {
	v, meant := s.variables, map[string]string{}
	if voters := v.values["controller.quorum.voters"]; strings.Count(voters, "@") > 1 || v.values["process.roles"] == "controller" {
		s.app.Warnf("the variables describe a cluster of several nodes, but this server is a whole cluster by itself: run only one")
	}
	for _, e := range ignored {
		name := v.names[e.Key]
		if name == "" {
			others = append(others, e)
			continue
		}
		if key, bitnami := strings.CutPrefix(e.Key, "cfg."); bitnami && hasEffect(key) {
			e.Near = []string{key}
		}
		if len(e.Near) > 0 && hasEffect(e.Near[0]) {
			meant[name] = " (did you mean " + variableOf(e.Near[0]) + "?)"
		}
		v.drop(e.Key)
	}
	names := slices.Compact(slices.Sorted(slices.Values(v.unused)))
	for i, name := range names {
		names[i] = app.Escaped(name) + meant[name]
	}
	if len(names) > 0 {
		s.app.Warnf("these variables have no effect here: %s", strings.Join(names, ", "))
	}
	return others
}

func hasEffect(key string) bool {
	setting := properties.OfBrokers().Get(key)
	return setting != nil && setting.Inert == ""
}

// mentionVariables warns if the environment configures a broker, and --env is missing. It passes over
// KAFKA_LOG_DIR, which the container image always sets.
func (s *serve) mentionVariables() {
	if s.env || s.test.on || s.app.Environ == nil {
		return
	}
	var names []string
	for _, pair := range s.app.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		name = cleanName(name)
		key := keyOf(name)
		alsoOfClients := slices.ContainsFunc([]string{"ssl.", "compression.", "connections.", "fetch.", "message.", "cluster."},
			func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		if strings.HasPrefix(name, variablePrefix) && value != "" && key != "log.dir" && (hasEffect(key) && !alsoOfClients || key == "process.roles") {
			names = append(names, name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		s.app.Warnf("without --env, the server ignores %s", strings.Join(names, ", "))
	}
}

var keyInMessage = regexp.MustCompile(`[a-z][a-z0-9.]*[a-z]`)

// blameVariables adds the names of the variables to an error that names their settings.
func (s *serve) blameVariables(err error) error {
	var names []string
	for _, key := range keyInMessage.FindAllString(err.Error(), -1) {
		if name := s.variables.names[key]; name != "" && hasEffect(key) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return err
	}
	return app.Hint(err, "another value in "+strings.Join(names, " or "))
}

// blameLogDirs explains a directory that a variable names, and that the server may not write. The
// container image can write only a few directories.
func (s *serve) blameLogDirs(err error) error {
	if name := s.variables.names["log.dirs"]; name != "" && errors.Is(err, fs.ErrPermission) {
		return app.Hint(err, "a volume at "+name+" that belongs to the server's user, or leave that variable out")
	}
	return err
}

// permit returns how the user turns on a flag that has a setting, too.
func (s *serve) permit(flag, key string) string {
	if s.env {
		return variableOf(key) + "=true"
	}
	return "--" + flag
}
