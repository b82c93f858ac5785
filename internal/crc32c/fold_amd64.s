#include "textflag.h"

// FOLD folds the 64 bytes in x into the 64 bytes in `next`, using the constants in Z8, and leaves the
// result in x. It overwrites tmp.
#define FOLD(next, tmp, x) \
	VPCLMULQDQ $0x00, Z8, x, tmp    \
	VPCLMULQDQ $0x11, Z8, x, x      \
	VPTERNLOGQ $0x96, next, tmp, x

// QUARTER folds the 16 bytes in X0 into the 16 bytes in `next`, using the constants in X8, and leaves
// the result in X0.
#define QUARTER(next) \
	VPCLMULQDQ $0x00, X8, X0, X4 \
	VPCLMULQDQ $0x11, X8, X0, X0 \
	VPXOR      X4, X0, X0        \
	VPXOR      next, X0, X0

// func fold(state uint32, b []byte, k *[6]uint64) uint32
TEXT ·fold(SB), NOSPLIT, $0-44
	MOVL state+0(FP), AX
	MOVQ b_base+8(FP), SI
	MOVQ b_len+16(FP), CX
	MOVQ k+32(FP), DX
	MOVQ CX, R8
	ANDQ $63, R8 // R8 is the number of bytes after the last whole block
	ANDQ $~63, CX

	// XOR the initial CRC state into the first four bytes.
	VMOVD     AX, X4
	VMOVDQU64 (SI), Z0
	VPXORQ    Z4, Z0, Z0
	CMPQ      CX, $512
	JLT       few

	// Fold four blocks in parallel, because a multiplication has a latency of about eight cycles but
	// the processor can start one in every cycle.
	VBROADCASTI32X4 (DX), Z8
	VMOVDQU64       64(SI), Z1
	VMOVDQU64       128(SI), Z2
	VMOVDQU64       192(SI), Z3

four:
	ADDQ $256, SI
	SUBQ $256, CX
	FOLD((SI), Z4, Z0)
	FOLD(64(SI), Z5, Z1)
	FOLD(128(SI), Z6, Z2)
	FOLD(192(SI), Z7, Z3)
	CMPQ CX, $512
	JGE  four

	VBROADCASTI32X4 16(DX), Z8
	FOLD(Z1, Z4, Z0)
	FOLD(Z2, Z5, Z0)
	FOLD(Z3, Z6, Z0)
	ADDQ $192, SI
	SUBQ $192, CX
	JMP  one

few:
	VBROADCASTI32X4 16(DX), Z8

	// Z0 holds the folded value of all data up to the end of the block at SI. CX is the number of
	// bytes in whole blocks from SI onward.
one:
	ADDQ $64, SI
	SUBQ $64, CX
	JZ   last
	FOLD((SI), Z4, Z0)
	JMP  one

last:
	VMOVDQU       32(DX), X8
	VEXTRACTI32X4 $1, Z0, X1
	VEXTRACTI32X4 $2, Z0, X2
	VEXTRACTI32X4 $3, Z0, X3
	QUARTER(X1)
	QUARTER(X2)
	QUARTER(X3)

	// The 16 bytes in X0 have the same remainder as all the folded data. The CRC32 instruction
	// performs the final division.
	VMOVQ   X0, AX
	VPEXTRQ $1, X0, BX
	XORL    DX, DX
	CRC32Q  AX, DX
	CRC32Q  BX, DX
	VZEROUPPER

	// Process the bytes after the last whole block with the CRC32 instruction too.
	MOVQ R8, CX
	ANDQ $7, CX
	SHRQ $3, R8
	JZ   bytes

words:
	CRC32Q (SI), DX
	ADDQ   $8, SI
	DECQ   R8
	JNZ    words

bytes:
	TESTQ CX, CX
	JZ    done

byte:
	CRC32B (SI), DX
	INCQ   SI
	DECQ   CX
	JNZ    byte

done:
	MOVL DX, ret+40(FP)
	RET

// func short(state uint32, b []byte) uint32
TEXT ·short(SB), NOSPLIT, $0-36
	MOVL state+0(FP), AX
	MOVQ b_base+8(FP), SI
	MOVQ b_len+16(FP), CX
	JMP  more

four:
	CRC32Q (SI), AX
	CRC32Q 8(SI), AX
	CRC32Q 16(SI), AX
	CRC32Q 24(SI), AX
	ADDQ   $32, SI

more:
	SUBQ $32, CX
	JGE  four

	// The low five bits of CX are still those of the length.
	TESTB  $16, CL
	JZ     eight
	CRC32Q (SI), AX
	CRC32Q 8(SI), AX
	ADDQ   $16, SI

eight:
	TESTB  $8, CL
	JZ     half
	CRC32Q (SI), AX
	ADDQ   $8, SI

half:
	TESTB  $4, CL
	JZ     two
	CRC32L (SI), AX
	ADDQ   $4, SI

two:
	TESTB  $2, CL
	JZ     one
	CRC32W (SI), AX
	ADDQ   $2, SI

one:
	TESTB  $1, CL
	JZ     done
	CRC32B (SI), AX

done:
	MOVL AX, ret+32(FP)
	RET
