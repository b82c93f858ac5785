//go:build unix

package main

import (
	"os"
	"syscall"

	"github.com/seglog/seglog"
)

func descriptorRows() []row {
	return []row{
		{"n segments, `ulimit -n 64`", 12, 200, false, func(t *trial, n int) { fewFiles(t, n, segments) }, ""},
		{"n partitions, `ulimit -n 64`", 4, 100, false, func(t *trial, n int) { fewFiles(t, n, partitions) }, ""},
	}
}

// fewFiles runs work with the default MaxOpenSegments, and with one that is far too high.
func fewFiles(t *trial, n int, work func(dir string, n, maxOpen int)) {
	var before syscall.Rlimit
	check(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
	check(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 64, Max: before.Max}))
	defer func() { check(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before)) }()
	t.measure(func() {
		work(t.dir+"/default", n, 0)
		work(t.dir+"/high", n, 100_000)
	})
	exhausted(t)
}

func segments(dir string, n, maxOpen int) {
	l := must(seglog.Open(dir, seglog.Options{SegmentBytes: 100, Sync: seglog.SyncNever, MaxOpenSegments: maxOpen}))
	for range n {
		must(l.Append(one, nil))
	}
	for offset := range int64(n) {
		must(l.Get(offset))
	}
	check(l.Close())
}

func partitions(dir string, n, maxOpen int) {
	d := must(seglog.OpenDir(dir, seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}, MaxOpenSegments: maxOpen}))
	for i := range 2 * n {
		must(must(d.EnsurePartition("t", int32(i%n))).Append(one, nil))
	}
	check(d.Close())
}

// exhausted is a program that has used up all descriptors itself, and then frees them.
func exhausted(t *trial) {
	l := t.open(seglog.Options{SegmentBytes: 100})
	must(l.Append(one, nil))
	var taken []*os.File
	for f, err := os.Open(t.dir); err == nil; f, err = os.Open(t.dir) {
		taken = append(taken, f)
	}
	_, err := l.Append(one, nil)
	for _, f := range taken {
		check(f.Close())
	}
	refused(err, "MaxOpenSegments")
	expect(must(l.Append(one, nil)).BaseOffset == 1, "appends go on")
	check(l.Close())
}
