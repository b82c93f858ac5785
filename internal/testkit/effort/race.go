//go:build race

package effort

// Race says whether the tests run under the race detector.
const Race = true
