//go:build !linux || race

package testkit

import "testing"

// CapMemory does nothing in this build. It needs Linux, and under the race detector the detector's own
// memory would count toward the limit.
func CapMemory(testing.TB) {}
