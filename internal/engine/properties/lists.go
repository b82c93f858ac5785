package properties

import (
	"regexp"
	"slices"
	"strings"
)

// Kafka takes most mistakes in a list, such as quotes or the wrong separator, for a part of an item. The item
// then matches nothing. This file finds them.

const quotes = "\"'`“”„‘’"

var (
	comment   = regexp.MustCompile(`\s#`)
	bracketed = regexp.MustCompile(`^\[[^]]*(\]$|$)`) // but not [::1]:9092

	nextUser      = regexp.MustCompile(`(?i)[,\s]user:`)
	principalType = regexp.MustCompile(`^[A-Za-z]+$`)
	ownMechanism  = regexp.MustCompile(`^(PLAIN|SCRAM|SHA)`)
	secureName    = regexp.MustCompile(`(^|[^A-Z])(SASL|SSL|M?TLS)`)
)

// CheckList reports whether the value of a broker setting that is a list means what it seems to, and
// describes the valid values. It accepts any value of another setting. For super.users, see SuperUser.
func CheckList(key, value string) (want string, ok bool) {
	s := OfBrokers().Get(key)
	if s == nil || s.Type != List && key != protocolMap && key != "max.connections.per.ip.overrides" {
		return "", true
	}
	isPath := key == "log.dirs" || key == "log.dir"
	wrapped := func(item string) bool { return strings.Trim(item, quotes) != item || bracketed.MatchString(item) }
	switch {
	case slices.ContainsFunc(Items(value), wrapped):
		return "a list without quotes or brackets", false
	case strings.Contains(value, ";"):
		return "commas between the items", false
	case comment.MatchString(value) && !isPath:
		return "a comment on a line of its own", false
	}
	upper := strings.ToUpper(value)
	switch key {
	case "controller.listener.names":
		return "only the names of listeners", !strings.Contains(value, ":")
	case "sasl.enabled.mechanisms":
		misspelt := func(name string) bool {
			return ownMechanism.MatchString(name) && !slices.Contains(Items(s.Default), name)
		}
		return "the spelling PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", !slices.ContainsFunc(Words(upper), misspelt)
	case protocolMap:
		seen := map[string]string{}
		for _, item := range Pairs(upper) {
			name, protocol, _ := strings.Cut(item, ":")
			if !slices.Contains(protocols, protocol) || seen[name] != "" && seen[name] != protocol {
				return "NAME:PROTOCOL, each name once, with one of " + strings.Join(protocols, ", "), false
			}
			seen[name] = protocol
		}
	}
	return "", true
}

const protocolMap = "listener.security.protocol.map"

var protocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// SeemsSecure reports whether the name of a listener suggests SASL or TLS.
func SeemsSecure(listener string) bool { return secureName.MatchString(strings.ToUpper(listener)) }

// Words splits a list at commas and spaces.
func Words(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

var spacedColon = regexp.MustCompile(`\s*:\s*`)

// Pairs splits a list of KEY:VALUE.
func Pairs(list string) []string { return Words(spacedColon.ReplaceAllString(list, ":")) }

// SuperUser returns the user that an item of super.users names, or "" for another type of principal. It also
// reports whether the item means what it seems to.
func SuperUser(principal string) (name string, ok bool) {
	kind, name, found := strings.Cut(principal, ":")
	ok = found && name != "" && !nextUser.MatchString(principal) && !comment.MatchString(principal)
	if kind != "User" {
		return "", ok && principalType.MatchString(kind) && !strings.HasPrefix(strings.ToLower(kind), "user")
	}
	if strings.Contains(name, "=") { // the subject of a certificate can have commas, spaces and quoted parts
		return name, ok && strings.TrimLeft(name, quotes+" \t") == name && (!strings.HasSuffix(name, ",") || strings.HasSuffix(name, `\,`))
	}
	return name, ok && name != "*" && strings.Trim(name, quotes) == name && !strings.ContainsAny(name, ", \t")
}
