package hooks

// SkipDriveFlush makes a sync on macOS a plain fsync, which does not wait for the drive. Only package effort sets
// it, before the tests of a package start.
var SkipDriveFlush bool
