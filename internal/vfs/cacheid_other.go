//go:build !linux

package vfs

import "io/fs"

func cacheID(string, fs.FileInfo) string { return "" }
