//go:build !linux

package bench

import "github.com/seglog/seglog"

func withoutPageCache(seglog.FS, string) (seglog.FS, error) {
	return nil, notPossible("it needs Linux")
}
