package testkit

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

// InitStore calls seglog.InitStore, and accepts a store that is in use.
func InitStore(t testing.TB, store remote.Store) {
	t.Helper()
	if err := seglog.InitStore(t.Context(), store); err != nil && !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
}
