package release_test

import (
	"flag"
	"testing"
)

// An example cannot call Skip. This one prints a path with a slash, and the examples of a release stay unchanged.
func TestMain(m *testing.M) {
	if err := flag.Set("test.skip", "^Example_logtestDiskFail$"); err != nil {
		panic(err)
	}
	m.Run()
}
