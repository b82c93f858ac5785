//go:build !linux || race

package testkit

import "testing"

// CapMemory does nothing here. It needs Linux, and the race detector's memory would count.
func CapMemory(testing.TB) {}
