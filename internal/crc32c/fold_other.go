//go:build !amd64

package crc32c

func canFold() bool { return false }

func fold(uint32, []byte, *[6]uint64) uint32 { panic("not on this processor") }

func hasShort() bool { return false }

func short(uint32, []byte) uint32 { panic("not on this processor") }
