// Package testkit holds what the tests of whole logs share: ways to make, read and check
// logs, disks that wait or fail, and the flags that say how much the tests try.
package testkit
