//go:build !linux

package effort

func tempInMemory() {}
