// Package socket is the Unix socket in a log directory. It is apart from package vfs, which does not link package net.
package socket

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
)

// Stat describes the socket of a directory, or returns nil if there is none.
func Stat(dir string) fs.FileInfo {
	info, err := os.Lstat(filepath.Join(dir, layout.SocketName))
	if err != nil || info.Mode().Type() != fs.ModeSocket {
		return nil
	}
	return info
}

// Remove removes the socket, but no other file of that name. Listen reports one that stays.
func Remove(dir string) {
	if Stat(dir) != nil {
		_ = os.Remove(filepath.Join(dir, layout.SocketName))
	}
}
