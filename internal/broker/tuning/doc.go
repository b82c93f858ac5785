// Package tuning sets socket options that reduce a server's CPU use, and reads the memory limit of its
// container. It has an effect only on Linux. It reports no errors, because a server also works without it.
package tuning
