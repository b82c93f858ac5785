// Package hooks exists because the test kit of 0.8.0 imports it. CI compiles that kit against this code.
package hooks

// SkipDriveFlush has no effect. Today's kit sets vfs.SkipDriveFlush, which only makes tests on macOS faster.
var SkipDriveFlush bool
