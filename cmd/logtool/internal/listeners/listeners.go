// Package listeners reads what a broker's settings say about its listeners, and refuses a start at which
// a flag would drop their security.
package listeners

import (
	"cmp"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/engine/properties"
)

const protocolMapKey = "listener.security.protocol.map"

// mappedProtocols returns listener.security.protocol.map in lower case.
func mappedProtocols(props map[string]string) map[string]string {
	mapped := map[string]string{}
	for _, item := range properties.Pairs(strings.ToLower(props[protocolMapKey])) {
		name, protocol, _ := strings.Cut(item, ":")
		mapped[name] = protocol
	}
	return mapped
}

// Protocols returns the protocol of each listener for clients, all in lower case.
func Protocols(props map[string]string, flags []string) map[string]string {
	mapped, protocols := mappedProtocols(props), map[string]string{}
	for _, item := range properties.Words(strings.ToLower(props["listeners"] + "," + strings.Join(flags, ","))) {
		if name, _, named := strings.Cut(item, "://"); named && !isController(props, name) {
			protocols[name] = cmp.Or(mapped[name], name)
		}
	}
	return protocols
}

func isController(props map[string]string, name string) bool {
	return slices.Contains(properties.Words(strings.ToLower(props["controller.listener.names"])), name)
}

// Dotted returns a key as a variable gives it if that has one underscore for each underscore or dash.
func Dotted(key string) string { return strings.NewReplacer("_", ".", "-", ".").Replace(key) }
