// Package tuning sets socket options that reduce a server's CPU use. It has an effect only on Linux.
// It reports no errors, because a server also works without these options.
package tuning
