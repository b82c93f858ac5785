// Package version holds the version of seglog.
package version

// Number is the version of this source tree. The Makefile reads the value from the line below. The
// constant is internal because changing the value of a public constant is an incompatible API change.
const Number = "0.11.0"
