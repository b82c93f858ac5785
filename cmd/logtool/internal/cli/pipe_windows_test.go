package cli

import "golang.org/x/sys/windows"

// brokenPipe is a pipe whose reader has closed it.
type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) { return 0, windows.ERROR_NO_DATA }
