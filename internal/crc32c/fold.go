package crc32c

// A CRC is the remainder of a polynomial division, so any polynomial with the same remainder gives
// the same CRC. Folding multiplies the data read so far by the remainder of x^n, where n is the
// distance in bits, and adds it to the data that follows. That keeps only a few hundred bits of
// state, processes many in parallel, and leaves little for the final division. See "Fast CRC
// Computation for Generic Polynomials Using PCLMULQDQ Instruction", Intel, 2009.
const (
	blockSize = 64
	// leastFolded is the smallest input for which folding is faster.
	leastFolded = 2 * blockSize
)

// folds has the remainders of x^(n+31) and x^(n-33) for n bits of four blocks, of one block,
// and of a quarter of one, with the highest power in the lowest bit. They follow from the
// polynomial; a test works them out.
var folds = [6]uint64{
	0xdcb17aa4, 0xb9e02b86, // 2048
	0x740eef02, 0x9e4addf8, // 512
	0xf20c0dfe, 0x493c7d27, // 128
}
