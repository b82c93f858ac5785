package kafka

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
)

const (
	urlForm     = "kafka://HOST:PORT[/TOPIC[/PARTITION]]"
	defaultPort = "9092"
)

var (
	// A URL with a slash missing also counts, so that the mistake does not create a directory named "kafka:".
	urlStart = regexp.MustCompile(`^(?i)kafka:[/\\]`)
	hostName = regexp.MustCompile(`^[a-zA-Z0-9_.:%-]+$`)
)

// IsURL reports whether an argument is meant as the URL of a broker. ParseURL may still refuse it.
func IsURL(arg string) bool { return urlStart.MatchString(arg) }

// URL names a cluster, and optionally a topic or a partition in it.
type URL struct {
	Seeds     []string // each is host:port
	Topic     string   // may be empty, or a glob
	Partition int32    // -1 if the URL names none
}

// ParseURL parses kafka://HOST[:PORT][,HOST[:PORT]...][/TOPIC[/PARTITION]]. An error never shows
// credentials that the URL contains, so callers must not add the URL.
func ParseURL(arg string) (URL, error) {
	u := URL{Partition: -1}
	rest, ok := strings.CutPrefix(arg[min(len("kafka"), len(arg)):], "://")
	switch {
	case !ok || !IsURL(arg):
		return u, errors.New("want " + urlForm)
	case strings.Contains(rest, "@"):
		return u, errors.New("a kafka:// URL must not contain credentials; use --user or --client-config")
	case strings.Contains(rest, "="):
		return u, errors.New("a kafka:// URL takes no settings; use --client-config")
	}
	hosts, path, _ := strings.Cut(rest, "/")
	for seed := range strings.SplitSeq(hosts, ",") {
		host, port, err := net.SplitHostPort(seed)
		if err != nil {
			host, port, err = net.SplitHostPort(seed + ":" + defaultPort)
		}
		if n, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || n == 0 || !hostName.MatchString(host) {
			return u, fmt.Errorf("%.100q is not the address of a broker; want %s", seed, urlForm)
		}
		u.Seeds = append(u.Seeds, net.JoinHostPort(host, port))
	}
	topic, partition, numbered := strings.Cut(strings.TrimSuffix(path, "/"), "/")
	u.Topic = topic
	if numbered {
		n, err := strconv.ParseUint(partition, 10, 31)
		if err != nil || topic == "" {
			return u, fmt.Errorf("%.300q is not a topic and a partition number; want %s", path, urlForm)
		}
		u.Partition = int32(n)
	}
	return u, nil
}

// Cluster returns the URL without its topic.
func (u URL) Cluster() string { return "kafka://" + strings.Join(u.Seeds, ",") }
