// Package manifest records what a log must contain: its sealed segments, and each change that has removed
// records. [Manifest.Explain] is the one place that tells a deletion from a loss.
//
// docs/reference/format/manifest.md describes the file.
package manifest
