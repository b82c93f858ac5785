package main

import (
	"bytes"
	"encoding/binary"
	"runtime/coverage"
)

// counting is true in a program built with -cover -covermode=atomic. Its counters say how
// many blocks of seglog's code have run, which the cache and the load do not change.
func counting() bool { return coverage.ClearCounters() == nil }

// blocksRun sums the counters since counting was last called. Go's internal/coverage
// describes their format.
func blocksRun() (sum int64) {
	const header, footer, uleb128 = 48, 16, 2
	var out bytes.Buffer
	check(coverage.WriteCounters(&out))
	data, number := out.Bytes(), binary.LittleEndian.Uint32
	expect(number(data[4:]) == 1 && data[24] == uleb128, "coverage counters of version 1")
	in := bytes.NewReader(data[header+number(data[40:])+number(data[44:]) : len(data)-footer])
	for in.Len() > 0 {
		counters := must(binary.ReadUvarint(in))
		must(binary.ReadUvarint(in)) // package
		must(binary.ReadUvarint(in)) // function
		for range counters {
			sum += int64(must(binary.ReadUvarint(in)))
		}
	}
	return sum
}

// provesCounting fails unless a square that allocates nothing is caught.
func provesCounting() {
	square := row{run: func(t *trial, n int) {
		t.measure(func() {
			for range n * n {
				expect(true, "")
			}
		})
	}}
	expect(square.judge(square.try(100, 1), square.try(1000, 1)) != nil, "a square is caught")
}
