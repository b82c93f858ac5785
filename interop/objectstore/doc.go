// Package objectstore tests the S3 store, and the library on it, against SeaweedFS.
package objectstore
