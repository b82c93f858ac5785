package crc32c

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSumsAreThoseOfTheStandardLibrary takes each length up to some rounds of each loop, at
// each distance from a whole cache line.
func TestSumsAreThoseOfTheStandardLibrary(t *testing.T) {
	if !canFold() {
		t.Log("NOT TESTED: this processor has no AVX-512, so fold does not run")
	}
	b := make([]byte, 3000)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	for n := range len(b) - 64 {
		at, before := n%64, rand.Uint32()
		require.Equal(t, crc32.Update(before, table, b[at:at+n]), Update(before, b[at:at+n]), "%d bytes at %d", n, at)
	}
	require.Equal(t, uint32(0xe3069283), Sum([]byte("123456789")), "the check value of the catalogue")
	large := make([]byte, 1<<20+1)
	require.Equal(t, crc32.Checksum(large, table), Sum(large))
	require.Zero(t, testing.AllocsPerRun(10, func() { Sum(b) }))
}

// TestOneWrongBitIsFound flips each bit of a block that is folded in all three ways.
func TestOneWrongBitIsFound(t *testing.T) {
	b := make([]byte, 1000)
	want := Sum(b)
	for i := range len(b) * 8 {
		b[i/8] ^= 1 << (i % 8)
		require.NotEqual(t, want, Sum(b), "bit %d", i)
		b[i/8] = 0
	}
}

// TestFactors works out the constants from the polynomial.
func TestFactors(t *testing.T) {
	power := func(n int) uint64 { // x^n, modulo the polynomial
		v := uint32(1 << 31)
		for range n {
			v = v>>1 ^ (-(v & 1))&crc32.Castagnoli
		}
		return uint64(v)
	}
	for i, size := range []int{4 * blockSize, blockSize, blockSize / 4} {
		require.Equal(t, power(8*size+31), folds[2*i])
		require.Equal(t, power(8*size-33), folds[2*i+1])
	}
}

func FuzzSum(f *testing.F) {
	f.Add(uint32(1), make([]byte, 700))
	f.Fuzz(func(t *testing.T, before uint32, b []byte) {
		require.Equal(t, crc32.Update(before, table, b), Update(before, b))
	})
}

func BenchmarkSum(b *testing.B) {
	for _, size := range []int{100, 130, 194, 250, 400, 4 << 10, 16 << 10} {
		data := make([]byte, size+3)[3:]
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			b.SetBytes(int64(size))
			for b.Loop() {
				Sum(data)
			}
		})
		b.Run(fmt.Sprint(size)+"/standard", func(b *testing.B) {
			b.SetBytes(int64(size))
			for b.Loop() {
				crc32.Checksum(data, table)
			}
		})
	}
}
