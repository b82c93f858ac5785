package crc32c

import "golang.org/x/sys/cpu"

// canFold reports whether the processor supports the instructions that fold uses.
func canFold() bool {
	return cpu.X86.HasAVX512F && cpu.X86.HasAVX512VL && cpu.X86.HasAVX512VPCLMULQDQ && cpu.X86.HasSSE42
}

// fold returns the CRC state after processing b. b must be at least blockSize bytes long.
//
//go:noescape
func fold(state uint32, b []byte, k *[6]uint64) uint32

func hasShort() bool { return cpu.X86.HasSSE42 }

// short returns the CRC state after processing b with the CRC32 instruction. Unlike hash/crc32, it does not
// align its reads first, which costs more than it saves on a few hundred bytes.
//
//go:noescape
func short(state uint32, b []byte) uint32
