// Package objectstore tests the S3 store, and the library on it, against SeaweedFS.
//
// It must not import package testkit, which moves temporary files to memory: the long form stores 20 GiB.
package objectstore
