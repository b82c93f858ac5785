// Package version holds the version of seglog.
package version

// Number is the version of this source tree. The Makefile reads it from this line. It is not part of
// the public API, where a constant that changes its value is an incompatible change.
const Number = "0.3.0"
