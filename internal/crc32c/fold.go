package crc32c

// A CRC is the remainder of a polynomial division, so any polynomial with the same remainder gives the
// same CRC. Folding multiplies the data read so far by the remainder of x^n, and adds the product to
// the data that lies n bits further on. This keeps only a few hundred bits of state, processes many
// bits in parallel, and leaves little work for the final division. See "Fast CRC Computation for
// Generic Polynomials Using PCLMULQDQ Instruction", Intel, 2009.
const (
	blockSize = 64
	// leastFolded is the smallest input size at which folding is faster than hash/crc32.
	leastFolded = 2 * blockSize
)

// folds holds the folding constants: the remainders of x^(n+31) and x^(n-33), for distances of n =
// 2048 bits (four blocks), 512 bits (one block) and 128 bits (a quarter of a block). The highest power
// is in the lowest bit. A test derives the constants from the CRC polynomial.
var folds = [6]uint64{
	0xdcb17aa4, 0xb9e02b86, // 2048
	0x740eef02, 0x9e4addf8, // 512
	0xf20c0dfe, 0x493c7d27, // 128
}
