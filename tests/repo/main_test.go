// Package repo_test checks the repository as a whole: its imports and layers, its style, and its manual.
package repo_test

import (
	"os"
	"testing"
)

// The tests name files by their paths from the top folder.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	m.Run()
}
