// Package testkit holds helpers for tests of whole logs: functions that create, read and check logs,
// file systems that block or fail, and the flags that control how thorough the tests are.
package testkit
