package work

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"
)

// coldGets measures gets whose records are not in the page cache. Some gets go first, so that
// the store has opened its files. What it has mapped by then, such as indexes, stays in memory.
func coldGets(t *task) error {
	if err := Evict(t.Dir); err != nil {
		return err
	}
	return t.reading(func(l Log) error {
		g, err := lacks[Getter](l)
		if err != nil {
			return err
		}
		if err := errors.Join(t.look(g, 1, 2*t.box()), Evict(t.Dir)); err != nil {
			return err
		}
		return t.look(g, 1, t.box())
	})
}

// Evict drops the files below dir from the page cache, except for pages that are mapped.
func Evict(dir string) error {
	return eachFile(dir, func(path string, _ int64) error {
		f, err := openCold(path)
		if err != nil {
			return err
		}
		return f.Close()
	})
}

func eachFile(dir string, visit func(path string, size int64) error) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			err = visit(path, info.Size())
		}
		if errors.Is(err, fs.ErrNotExist) { // the store has removed it
			return nil
		}
		return err
	})
}

// addDiskFloor times single reads of the disk, in the store's own files and right after its gets.
// A checksum covers a whole batch, so that is the least that a checked get reads.
func addDiskFloor(job Job, figures map[string]float64) (err error) {
	if figures["batch ns"], err = diskRead(job, int64(job.Batch*bytesPerRecord)); err != nil {
		return err
	}
	figures["reads"] = figures["ns/op"] / figures["batch ns"]
	figures["page ns"], err = diskRead(job, 4096)
	return err
}

// diskRead returns the nanoseconds of one cold read of length bytes at a random place.
func diskRead(job Job, length int64) (float64, error) {
	var (
		files  []*os.File
		pieces []int64
		total  int64
	)
	defer func() {
		for _, f := range files {
			f.Close()
		}
	}()
	err := eachFile(job.Dir, func(path string, size int64) error {
		f, err := openCold(path)
		if err == nil {
			files, pieces, total = append(files, f), append(pieces, size/length), total+size/length
		}
		return err
	})
	if err != nil || total == 0 {
		return 0, errors.Join(errors.New("no file to read"), err)
	}
	random, buf := rand.New(rand.NewPCG(job.Seed, uint64(length))), make([]byte, length)
	ops, elapsed, err := repeat(time.Duration(job.BoxNs), 1<<62, func(int64) error {
		i, piece := 0, random.Int64N(total)
		for ; piece >= pieces[i]; i++ {
			piece -= pieces[i]
		}
		_, err := files[i].ReadAt(buf, piece*length)
		return err
	})
	return float64(elapsed.Nanoseconds()) / float64(max(1, ops)), err
}
